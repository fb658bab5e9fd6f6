package buffer

import (
	"fmt"
	"strconv"

	"github.com/postrider/postrider/internal/storeapi"
)

// WithCrashes is the mark of a row that is sent alone in a slow start (package dispatch). This crash
// marker stays in the row if the relay dies.
func (it *Item) WithCrashes(c storeapi.Crashes) storeapi.Mark {
	text := "sent alone after a crash, time " + strconv.Itoa(c.Sends)
	if c.Survived > 0 {
		text += fmt.Sprintf("; up to time %d, no crash came at once", c.Survived)
	}
	if c.Waited {
		text += "; other keys go first"
	}
	m := it.WithError(text)
	m.Failures.Crashes = c
	return m
}

// NoteOutlived records that the relay has outlived a send with a new marker.
func (it *Item) NoteOutlived() { it.outlived = true }

// Acquittal returns the mark that says so in the row, for an outcome that cannot replace the marker yet.
func (it *Item) Acquittal() (m storeapi.Mark, ok bool) {
	if !it.outlived {
		return m, false
	}
	return it.WithCrashes(it.Row.Failures.Crashes.Crashed().Outlived()), true
}

// HasCrashMarker reports whether a row has a marker.
func HasCrashMarker(r *storeapi.Row) bool { return r.Failures.Crashes != storeapi.Crashes{} }

const (
	// SuspectAfter is the number of sudden crashes after which an event is blocked.
	SuspectAfter = 3
	// HandlerTrialAfter is the number of sudden crashes after which a handler's event gets a trial.
	HandlerTrialAfter = SuspectAfter - 1
)
