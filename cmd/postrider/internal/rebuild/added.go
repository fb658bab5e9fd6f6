package rebuild

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/receive/rebuilding"
)

// # Added types
//
// The inbox lacks the events that a branch did not take, or that a handler ignored before it began a
// transaction. Each event of [Job].AddTypes therefore gets an entry in the plan, as if the handler had
// applied it last, so that it moves up to just before the next event of its key. An event that still waits
// comes by itself. An added event must have a place in its key, and no earlier event of the key may wait.

// additions is what a plan needs for those entries.
type additions struct {
	types []string
	// wasErased is the test of [Origin.Erased].
	wasErased func(entry string) bool
	// formFromEnd says which of an event's forms this inbox has, or is 0.
	formFromEnd int
	// byForm has the added entries under each form but their first. The broker's copy of a message can
	// have a form that comes before the first of the history's copy.
	byForm map[digest]*entry
	// passed has the places of the other events that the inbox lacks.
	passed map[digest]*entry
}

// learn takes an event whose form has an entry in the inbox.
func (a *additions) learn(event Event, form rebuilding.Item) {
	a.formFromEnd = len(event.Forms) - slices.IndexFunc(event.Forms, func(f rebuilding.Item) bool { return f.ID == form.ID })
}

// formOf returns the form under which the handler will record an event.
func (a *additions) formOf(event Event) rebuilding.Item {
	if a.formFromEnd == 0 {
		return event.Forms[0]
	}
	return event.Forms[max(0, len(event.Forms)-a.formFromEnd)]
}

// add returns the entry for an event that the inbox lacks, or nil if its type is not wanted.
func (p *plan) add(event Event) *entry {
	item := event.Forms[0]
	if !slices.Contains(p.additions.types, item.Type) {
		return nil
	}
	if e := p.additions.byForm[digestOf(item.ID)]; e != nil && event.Store == History {
		return e
	}
	e := &entry{fate: listed, at: math.MaxInt64, added: true, keyed: item.Key != "", bytes: int64(len(item.Message.Payload))}
	if p.additions.wasErased(item.ID) || p.erasures.Cover(item, event.Time) {
		e.fate = erased
	} else {
		p.doubts.Note(p.erasures, item, event.Time)
	}
	p.entries[digestOf(item.ID)] = e
	p.additions.noteForms(event.Forms[1:], e)
	return e
}

func (a *additions) noteForms(forms []rebuilding.Item, e *entry) {
	if a.byForm == nil {
		a.byForm = map[digest]*entry{}
	}
	for _, form := range forms {
		id := digestOf(form.ID)
		a.byForm[id] = cmp.Or(a.byForm[id], e)
	}
}

// notePassed takes an event that has no entry.
func (a *additions) notePassed(id digest, event Event) {
	if len(a.types) == 0 {
		return
	}
	if a.passed == nil {
		a.passed = map[digest]*entry{}
	}
	e := cmp.Or(a.passed[id], &entry{})
	e.copies[event.Store].add(event, event.Forms[0].Key)
	e.waiting, a.passed[id] = e.waiting || event.Waiting, e
}

// placeAdditions leaves out the added events that wait, and refuses if another could break its key's order.
func (p *plan) placeAdditions() error {
	firstWaiting := map[keyInStore]Rank{}
	for _, e := range p.entries {
		if e.added && e.waiting {
			e.noteIfFirst(firstWaiting)
		}
	}
	for _, e := range p.additions.passed {
		if e.waiting {
			e.noteIfFirst(firstWaiting)
		}
	}
	p.additions.passed, p.additions.byForm = nil, nil
	maps.DeleteFunc(p.entries, func(_ digest, e *entry) bool { return e.added && e.waiting })
	for _, e := range p.entries {
		switch {
		case !e.added || !e.keyed || e.fate != listed:
		case e.copies[Broker].group == digest{} && e.copies[History].group == digest{}:
			return operate.Refuse("leave out --add-type, or fill the read model with a new consumer",
				"an event of an added type has no known place among the events of its key, because only a repeat or another branch's copy is left")
		case e.isBehind(firstWaiting):
			return operate.Refuse(`"postrider status" shows what waits; run the command again once that is delivered`,
				"an event of an added type would overtake an earlier event of its key, which still waits")
		}
	}
	return nil
}

// keyInStore names the events of one key in one sequence of a store.
type keyInStore struct {
	store int
	group digest
}

func (e *entry) noteIfFirst(first map[keyInStore]Rank) {
	for store, s := range e.copies {
		at := keyInStore{store, s.group}
		if other, ok := first[at]; s.group != (digest{}) && (!ok || s.rank.compare(other) < 0) {
			first[at] = s.rank
		}
	}
}

func (e *entry) isBehind(first map[keyInStore]Rank) bool {
	for store, s := range e.copies {
		if other, ok := first[keyInStore{store, s.group}]; ok && other.compare(s.rank) < 0 {
			return true
		}
	}
	return false
}
