// Package app has what each command gets: the terminal, the configuration with the global flags, and
// the way to open a database. It knows no command.
package app

import (
	"io"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/daemon"
)

// App is one run of the program. Each command takes the parts that it needs. Nothing is global, so
// tests can run many apps at once.
type App struct {
	Term   *Terminal
	Conn   connect.Connector
	Loader *ConfigLoader
	Env    []string
	Build  buildid.ID
}

// New wires up the parts of a run.
func New(stdin io.Reader, stdout, stderr io.Writer, env []string, build buildid.ID) *App {
	term := &Terminal{Stdin: stdin, Stdout: stdout, Stderr: stderr, Secrets: new(config.Scrubber)}
	conn := connect.Connector{Secrets: term.Secrets}
	return &App{Term: term, Conn: conn, Loader: &ConfigLoader{term: term, conn: conn, env: env}, Env: env, Build: build}
}

// Assembler returns what builds relays. Its broker "stdout:" writes to the terminal's present output.
func (a *App) Assembler() daemon.Assembler {
	return daemon.Assembler{Stdout: a.Term.Stdout, Conn: a.Conn, Version: a.Build.Version, Schemas: new(schemaregistry.Pool)}
}
