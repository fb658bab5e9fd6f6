package rebuild

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/receive/rebuilding"
)

// # Added types
//
// The inbox lacks the events that a branch did not take, or that a handler ignored before it began a
// transaction. Each event of [Job].AddTypes therefore gets an entry in the plan, as if the handler had
// applied it last, so that it moves up to just before the next event of its key. An event that still waits
// comes by itself.

// additions is what a plan needs for those entries.
type additions struct {
	types []string
	// wasErased is the test of [Origin.Erased].
	wasErased func(entry string) bool
	// formFromEnd says which of an event's forms this inbox has.
	formFromEnd int
}

// learn takes an event whose form has an entry in the inbox.
func (a *additions) learn(event Event, form rebuilding.Item) {
	a.formFromEnd = len(event.Forms) - slices.IndexFunc(event.Forms, func(f rebuilding.Item) bool { return f.ID == form.ID })
}

// formOf returns the form under which the handler will record an event.
func (a *additions) formOf(event Event) rebuilding.Item {
	return event.Forms[max(0, len(event.Forms)-a.formFromEnd)]
}

// add returns a new entry for an event that the inbox lacks, or nil if its type is not wanted.
func (p *plan) add(event Event) *entry {
	item := event.Forms[0]
	if !slices.Contains(p.additions.types, item.Type) {
		return nil
	}
	e := &entry{fate: listed, at: math.MaxInt64, added: true, bytes: int64(len(item.Message.Payload))}
	if p.additions.wasErased(item.ID) || p.erasures.Cover(item, time.Time{}) {
		e.fate = erased
	} else {
		p.doubts.Note(p.erasures, item, time.Time{})
	}
	p.entries[digestOf(item.ID)] = e
	return e
}

func (p *plan) dropWaitingAdditions() {
	maps.DeleteFunc(p.entries, func(_ digest, e *entry) bool { return e.added && e.waiting })
}
