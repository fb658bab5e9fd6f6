// Package daemon runs the processes "postrider relay" and "postrider consume". It builds their stores
// and brokers from a configuration, serves the web page, applies reloads, and makes the checks that
// go on beside the delivery.
package daemon

import (
	"log/slog"
	"os"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// Process is what a relay or a consumer takes from the command that runs it.
type Process struct {
	Assembler Assembler
	Env       []string
	Log       *slog.Logger
	// Scoped makes the commands that a text suggests act on this process's outboxes.
	Scoped func(text string) string
	Reload Reload
}

// Reload says when and how a process reads its configuration again.
type Reload struct {
	Signals <-chan os.Signal
	// Load reads the configuration, and describes its file in read.
	Load func(read *config.File) (*config.Config, error)
	// LogNotes logs what the last Load has to tell the user.
	LogNotes func(*slog.Logger)
	// File is the one that the process has started with.
	File config.File
}
