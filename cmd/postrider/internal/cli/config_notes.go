package cli

import (
	"fmt"
	"log/slog"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// notes are what reading the configuration has to tell the user. A command may read it
// several times, and tells each note once.
type notes struct {
	told    map[config.Note]bool
	waiting []config.Note
}

func (n *notes) add(note config.Note) {
	if n.told == nil {
		n.told = map[config.Note]bool{}
	}
	if !n.told[note] {
		n.told[note] = true
		n.waiting = append(n.waiting, note)
	}
}

// printNotes writes the waiting notes to standard error.
func (c *command) printNotes() {
	for _, note := range c.notes.waiting {
		kind := "note"
		if note.Warning {
			kind = "warning"
		}
		fmt.Fprintln(c.stderr, kind+": "+c.secrets.Scrub(oneLine(note.Text)))
	}
	c.notes.waiting = nil
}

// logNotes is printNotes for a relay, whose standard error holds only log lines.
func (c *command) logNotes(log *slog.Logger) {
	for _, note := range c.notes.waiting {
		if note.Warning {
			log.Warn("configuration", "note", note.Text)
		} else {
			log.Info("configuration", "note", note.Text)
		}
	}
	c.notes.waiting = nil
}
