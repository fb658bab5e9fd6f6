package rebuild

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox/inbox"
)

// # After a prune
//
// A prune leaves a marker only if its role may insert, and a team's own DELETE leaves none. So an
// event that the origin has before the inbox's oldest of its type is a sign of a prune too. A consumer
// that began later looks the same, and only the operator can tell the two apart.
//
// A prune goes by the time at which an event was applied. It may therefore have removed any event
// that arrived before the oldest remaining entry was made, also of a type that has no entry left.

// OlderEvents is the operator's word on such events. Without one, a rebuild refuses.
type OlderEvents string

// The choices.
const (
	ApplyOlder OlderEvents = "apply"
	LeaveOlder OlderEvents = "leave"
)

// pruneSigns is what the origin tells of a prune.
type pruneSigns struct {
	// older counts the events before the inbox's oldest of their type, and possible all that a prune may have removed.
	older, possible int
	// wholeOrigin says that the broker has each message that it has ever got.
	wholeOrigin bool
}

// findOlder marks the events that a prune may have removed.
func (u *unlisted) findOlder(entries map[digest]*entry) pruneSigns {
	firstApplied := int64(math.MaxInt64)
	for _, e := range entries {
		firstApplied = min(firstApplied, e.at)
	}
	signs := pruneSigns{wholeOrigin: u.fromBroker && !u.trimmed}
	for _, e := range u.events {
		if !e.mayHaveBeenApplied() {
			continue
		}
		isOlder := e.precedes(u.firstListed[e.eventType.Value()])
		e.mayBePruned = isOlder || e.arrived <= firstApplied
		if isOlder {
			signs.older++
		}
		if e.mayBePruned {
			signs.possible++
		}
	}
	return signs
}

func (e *unlistedEvent) mayHaveBeenApplied() bool {
	removed := e.fate == erased || e.givenUp
	return !removed && !e.waiting && !e.dead && !e.foreign
}

// precedes reports whether some store has the event before a rank, and none after it.
func (e *entry) precedes(ranks [2]Rank) (before bool) {
	for store, s := range e.copies {
		if s.rank == (Rank{}) || ranks[store] == (Rank{}) {
			continue
		}
		if s.rank.compare(ranks[store]) > 0 {
			return false
		}
		before = true
	}
	return before
}

// olderStep leaves room for the corrections of [order], and survives in an inbox with microseconds.
const olderStep = int64(time.Microsecond)

// placeOlder gives each older event a time before all events that follow it in the origin. One that no
// event follows comes last.
func placeOlder(list []*entry) {
	if !slices.ContainsFunc(list, func(e *entry) bool { return e.older }) {
		return
	}
	var latest int64
	for _, e := range list {
		if !e.added {
			latest = max(latest, e.at)
		}
	}
	for _, e := range list {
		if e.older {
			e.at = latest + int64(len(list))*olderStep
		}
	}
	for _, store := range []Store{Broker, History, Broker} {
		slices.SortFunc(list, func(a, b *entry) int { return a.copies[store].rank.compare(b.copies[store].rank) })
		earliest := int64(math.MaxInt64)
		for _, e := range slices.Backward(list) {
			if e.copies[store].rank == (Rank{}) {
				break
			}
			if e.older {
				e.at = min(e.at, earliest-olderStep)
			}
			earliest = min(earliest, e.at)
		}
	}
}

const olderHint = `if the inbox was pruned, add "--older-events apply", which applies those first, in their original order; ` +
	`if the consumer began after them, add "--older-events leave"`

// checkPrunes refuses a list that may lack events of the read model. The entries alone prove
// nothing, because the oldest may have been pruned.
//
// A rebuild with --accept-missing clears the marker of lost entries, so that the same prune stops no later
// rebuild. A prune to less than a day leaves a second marker, which stays because reconcile needs it, so
// every later rebuild meets that one again.
func (j *Job) checkPrunes(ctx context.Context, signs pruneSigns, list []*entry) error {
	marks, err := j.Inbox.InboxEntries(ctx, dbapi.InboxPage{Consumer: inbox.PrunedEarly, Among: []string{j.Handler, j.Handler + inbox.LostEntries}, Limit: 1})
	if err != nil {
		return err
	}
	marked := len(marks) > 0
	suspected := signs.older > 0 || marked && signs.possible > 0
	switch {
	case suspected && j.Older == "":
		return operate.Refuse(olderHint, "the inbox of %q may have been pruned: it lacks %s from before its oldest entries",
			j.Handler, english.Plural(signs.possible, "event", ""))
	case j.AcceptMissing, j.Older == ApplyOlder && signs.wholeOrigin:
		return nil
	case j.Older == ApplyOlder && (marked || suspected):
		return operate.Refuse(missingHint, "the inbox of %q was pruned, and the broker and the history may have lost its oldest events too", j.Handler)
	case marked:
		return operate.Refuse(missingHint, "the inbox of %q was pruned, so it no longer lists all events of the read model", j.Handler)
	case j.Older == LeaveOlder && suspected: // the consumer began after the origin's first events
		return nil
	case len(list) > 0 && list[0].trimmed && !list[0].copies[History].seen:
		return operate.Refuse("if the inbox was never pruned, nothing is missing: add --accept-missing",
			"the broker has removed messages before the oldest event in the inbox of %q", j.Handler)
	}
	return nil
}
