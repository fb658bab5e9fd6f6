package buffer

import (
	"fmt"
	"strconv"

	"github.com/postrider/postrider/internal/contract/storeapi"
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

// NoteMarked records that the row in the table has a newer marker than the item.
func (it *Item) NoteMarked() { it.marked = true }

// MarkerAfter returns the mark that changes only the row's marker, to the one that an outcome
// would leave. It reports false if the row has no marker to replace and the outcome adds no crash.
func (it *Item) MarkerAfter(outcome storeapi.Crashes) (m storeapi.Mark, needed bool) {
	switch {
	case !it.marked && outcome.Sends <= it.Row.Failures.Crashes.Sends:
		return m, false
	case outcome == storeapi.Crashes{}:
		return it.WithError(""), true
	}
	return it.WithCrashes(outcome), true
}

// HasCrashMarker reports whether a row has a marker.
func HasCrashMarker(r *storeapi.Row) bool { return r.Failures.Crashes != storeapi.Crashes{} }

const (
	// SuspectAfter is the number of sudden crashes after which an event is blocked.
	SuspectAfter = 3
	// HandlerTrialAfter is the number of sudden crashes after which a handler's event gets a trial.
	HandlerTrialAfter = SuspectAfter - 1
)
