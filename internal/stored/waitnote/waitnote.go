// Package waitnote keeps a long wait that a destination has asked of one event in that event's
// last error, where every relay and command finds it, also after a restart.
//
// The row's retry time cannot say it, because a time that lies over a minute ahead is taken for a
// step of the database's clock. The row is therefore held step by step, and its note is renewed
// with each step. A row that falls due before its step is over was retried by an operator.
package waitnote

import (
	"regexp"
	"strings"
	"time"
)

// Note is the wait of one event. Its times are by the database's clock.
type Note struct {
	// Until is when the event may be tried.
	Until time.Time
	// Held is when the current step began.
	Held time.Time
}

// Step is the longest time for which a row with a note is held at once.
const Step = 30 * time.Second

const layout = "2006-01-02T15:04:05.000Z"

// pattern is anchored, so that no words of a destination are taken for a note.
var pattern = regexp.MustCompile(`^(failed \w+(?: times)? without using an attempt: )(?:asked to wait until (\S{24}) \(held at (\S{24})\): )?`)

// Due returns when the current step ends.
func (n Note) Due() time.Time { return n.Held.Add(min(n.Until.Sub(n.Held), Step)) }

// Write returns the last error of an uncounted failure with this note, in place of any other.
func (n Note) Write(lastError string) string {
	return pattern.ReplaceAllString(lastError, "${1}asked to wait until "+n.Until.UTC().Format(layout)+" (held at "+n.Held.UTC().Format(layout)+"): ")
}

// Cut returns the note in a last error, and the error without it. ok is false if it has none.
func Cut(lastError string) (n Note, rest string, ok bool) {
	if lastError == "" { // as for nearly every row
		return Note{}, "", false
	}
	m := pattern.FindStringSubmatch(lastError)
	if m == nil {
		return Note{}, lastError, false
	}
	until, untilErr := time.Parse(layout, m[2])
	held, heldErr := time.Parse(layout, m[3])
	if untilErr != nil || heldErr != nil {
		return Note{}, lastError, false
	}
	return Note{Until: until, Held: held}, m[1] + lastError[len(m[0]):], true
}

// StillRunning is the last error of a row that is held because a handler's call for it goes on,
// although its lane has moved.
const StillRunning = "its handler still runs in another instance, and a retry would start a second call"

// Runs reports whether a last error ends with [StillRunning], which a crash marker can precede.
func Runs(lastError string) bool { return strings.HasSuffix(lastError, StillRunning) }
