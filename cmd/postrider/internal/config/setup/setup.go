// Package setup writes the first configuration file for "postrider init".
package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// DefaultPath is the file that every command reads unless it is told otherwise.
const DefaultPath = "postrider.yaml"

// File is the content of a first configuration file.
type File struct {
	Database, Broker      Endpoint
	Schema, Table, Prefix string
	// NATS reports that the broker is NATS, and CreateStream sets its option create_stream.
	NATS, CreateStream bool
}

// CheckPath returns an error if Write would fail, so that init stops before it changes a
// database. Without force it also refuses to hide a postrider.yml, which commands read only
// if there is no postrider.yaml.
func CheckPath(path string, force bool) error {
	if info, err := os.Stat(filepath.Dir(path)); err != nil || !info.IsDir() {
		return fmt.Errorf("cannot write %s: there is no directory %s", path, filepath.Dir(path))
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("cannot write %s: it is not a regular file", path)
	}
	if force {
		return nil
	}
	if _, err := os.Lstat(path); err == nil {
		return exists(path)
	}
	if filepath.Base(path) == DefaultPath {
		other := filepath.Join(filepath.Dir(path), "postrider.yml")
		if _, err := os.Lstat(other); err == nil {
			return exists(other)
		}
	}
	return nil
}

func exists(path string) error {
	return relay.Hint(fmt.Errorf("%s already exists", path), advice.ReplaceFile("--config"))
}

// Write creates the file. It replaces an existing file only with force.
func (f File) Write(path string, force bool) error {
	mode := os.O_EXCL
	if force {
		mode = os.O_TRUNC
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|mode, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return exists(path)
	}
	if err != nil {
		return err
	}
	_, err = file.Write(f.Render())
	return errors.Join(err, file.Close())
}

// Endpoint says how the file refers to a database or a broker. Exactly one of URL, File and
// Variable is set.
type Endpoint struct {
	// URL is a URL that holds no secret.
	URL string
	// File is the name of a file that holds the URL.
	File string
	// Variable is the environment variable that holds a URL with a secret.
	Variable string
	// Unset reports that the user has yet to set Variable.
	Unset bool
}

// Given is a database or a broker as the user named it.
type Given struct {
	// URL is the URL to connect with, and File the file that holds it instead.
	URL, File string
	// Typed is the URL as the user gave it, which may be in another client's syntax.
	Typed string
}

// The variables that the file refers to if no variable holds the URL yet. POSTRIDER_BROKER
// would not do for the broker, because it replaces the broker's options too.
const (
	databaseVariable = "POSTRIDER_DATABASE"
	brokerVariable   = "BROKER_URL"
)

var variableName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)

// Database decides how the file refers to a database. env is as in os.Environ.
func Database(g Given, env []string) Endpoint {
	// A user name without a password is a token for some brokers, but for no database.
	url := g.URL
	if scheme, rest, found := strings.Cut(url, "://"); found && (scheme == "mysql" || scheme == "mariadb") {
		url = "postgres://" + rest
	}
	return g.endpoint(hasSecret(url), env, databaseVariable, "DATABASE_URL")
}

// Broker decides how the file refers to a broker. env is as in os.Environ.
func Broker(g Given, env []string) Endpoint {
	return g.endpoint(hasSecret(g.URL), env, brokerVariable, "NATS_URL")
}

// hasSecret errs on the side of yes, as redaction does.
func hasSecret(url string) bool { return strings.Contains(config.RedactURL(url), "***") }

// endpoint prefers fallback, and then usual, if several variables hold the URL.
func (g Given) endpoint(secret bool, env []string, fallback, usual string) Endpoint {
	switch {
	case g.File != "":
		return Endpoint{File: g.File}
	case !secret:
		return Endpoint{URL: g.URL}
	}
	var holders []string
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		if value != "" && (value == g.URL || value == g.Typed) && variableName.MatchString(name) {
			holders = append(holders, name)
		}
	}
	if len(holders) == 0 || slices.Contains(holders, fallback) {
		return Endpoint{Variable: fallback, Unset: len(holders) == 0}
	}
	if slices.Contains(holders, usual) {
		return Endpoint{Variable: usual}
	}
	return Endpoint{Variable: slices.Min(holders)}
}

// Next describes what the user has to do after init.
type Next struct {
	File File
	// Config is the value that commands need for --config, or "".
	Config string
	// Migrated reports that the tables are up to date.
	Migrated bool
	// Topic is the topic of the first event.
	Topic string
	// Windows selects the syntax of cmd.exe and PowerShell.
	Windows bool
}

// quote quotes an argument if it needs that. cmd.exe knows only double quotes.
func (n Next) quote(argument string) string {
	quoted := escape.Shell(argument)
	if n.Windows && quoted != argument {
		return `"` + argument + `"`
	}
	return quoted
}

// String returns notes about secrets, followed by the commands that deliver a first event.
func (n Next) String() string {
	var notes, commands strings.Builder
	for _, e := range []struct {
		what string
		Endpoint
	}{{"database", n.File.Database}, {"broker", n.File.Broker}} {
		if e.Variable != "" {
			fmt.Fprintf(&notes, "The %s URL may contain a secret, so it is not in the file. The file reads it from $%s.\n", e.what, e.Variable)
		}
		switch {
		case e.Unset && n.Windows:
			fmt.Fprintf(&notes, "Set it in cmd.exe with:     set \"%s=<the %s URL>\"\n", e.Variable, e.what)
			fmt.Fprintf(&notes, "Set it in PowerShell with:  $env:%s = '<the %s URL>'\n", e.Variable, e.what)
		case e.Unset:
			fmt.Fprintf(&commands, "  export %s='<the %s URL>'\n", e.Variable, e.what)
		}
	}
	add := func(command string) {
		if n.Config != "" {
			command += " --config " + n.quote(n.Config)
		}
		fmt.Fprintf(&commands, "  postrider %s\n", command)
	}
	if !n.Migrated {
		add("migrate up")
	}
	add("write --topic " + n.quote(n.Topic) + " --payload 42") // JSON that no shell needs quotes for
	add("relay --once")
	return notes.String() + "\nTo deliver a first event, run:\n\n" + commands.String() +
		"\nWithout --once, the relay keeps running. \"postrider tail\" shows its deliveries.\n"
}
