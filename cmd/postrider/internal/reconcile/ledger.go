package reconcile

import (
	"maps"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// tracked is an event that a watch remembers from round to round.
type tracked struct {
	identity, topic string
	// sentBy is the branch that has last delivered it, if any has.
	sentBy string
	// written is when it was written or fell due, first when it took the place in which the watch
	// first met it, and delivered when it last left the outbox.
	written, first, delivered time.Time
	// notBefore is a time before which it was not committed, if that is later than written.
	notBefore time.Time
	marks
	verdict verdict
	why     reason
	// alarm is missing or unknown once a search has said so. It outlasts a replay.
	alarm verdict
	// pending says that the last read of the outbox has met it.
	pending bool
	// unsplit says that it was last met before its split, which may give the branch no copy.
	unsplit  bool
	arrived  bool
	replayed bool
}

// judge takes a new verdict. Only the record that it is applied clears a missing event.
func (t *tracked) judge(v verdict, why reason) {
	if t.verdict = v; why == notSearched && t.alarm != undecided {
		return
	}
	switch t.why = why; {
	case v == applied:
		t.alarm = undecided
	case t.alarm == missing:
	case v == dead:
		t.alarm = undecided
	case v == missing, v == unknown && why != notSearched:
		t.alarm = v
	}
}

// outcome is how the event counts.
func (t *tracked) outcome() verdict {
	if t.alarm != undecided {
		return t.alarm
	}
	return t.verdict
}

// holds returns the time that the proof must not pass because of the event.
func (t *tracked) holds() time.Time {
	switch outcome := t.outcome(); {
	case outcome.final():
		return operate.Latest
	case outcome == inFlight:
		return later(t.written, t.notBefore)
	}
	return t.written
}

// ledger has the events that are not proven, and the proven ones that the next round will read again.
type ledger struct {
	events map[outbox.ID]*tracked
	// most bounds their number, and mostPending the events that one read of the outbox adds.
	most, mostPending int
	// lacksPending says that the last read of the outbox has stopped early.
	lacksPending bool
}

func (l *ledger) find(e operate.Event) *tracked { return l.events[consume.RowEventID(e.Identity)] }

// meet records a pending or delivered event. It reports false if there is no room for it. proven
// is the time that the proof had reached without the event.
func (l *ledger) meet(e operate.Event, proven time.Time) bool {
	t := l.find(e)
	if t == nil {
		if len(l.events) >= l.most {
			return false
		}
		t = &tracked{identity: e.Identity, topic: e.Topic, written: written(e), first: e.At}
		if e.State == operate.Pending {
			t.written = later(t.written, e.Due)
		}
		if t.written.IsZero() {
			t.written = proven
		}
		// The history does not say whether an event was scheduled, and a replay keeps its old time.
		// While such an event is in flight, it need not take the proof back.
		if e.State == operate.Delivered || e.Generation > 0 {
			t.notBefore = earlier(proven, e.At)
		}
		l.events[consume.RowEventID(e.Identity)] = t
	}
	if t.marks &^= unsent | producerDead; e.State == operate.Delivered {
		t.delivered, t.sentBy = e.At, e.Branch
	} else {
		t.marks, t.delivered, t.pending = t.marks|unsent, time.Time{}, true
	}
	return true
}

// noteDepartures takes the pending events that the last read has not met for delivered. If the
// history lacks one of them, a search will call it unknown. An event that was split is met again as its copy.
func (l *ledger) noteDepartures(now time.Time) {
	for id, t := range l.events {
		if t.unsplit && !t.pending && t.alarm == undecided {
			delete(l.events, id)
		}
		if t.has(unsent) && !t.pending {
			t.marks, t.delivered = t.marks&^unsent, now
		}
		t.pending = false
	}
}

// endsIn reports whether the end of a row in a branch is the end of the event: no other copy waits
// or was delivered. t may be nil.
func (t *tracked) endsIn(branch string) bool {
	return t != nil && !t.has(unsent) && (t.sentBy == "" || t.sentBy == branch)
}

// erase forgets an event whose key an operator has erased, even a missing one.
func (l *ledger) erase(identity, branch string) {
	if id := consume.RowEventID(identity); l.events[id].endsIn(branch) {
		delete(l.events, id)
	}
}

// drop forgets an event that its route has dropped. A missing one is still missing.
func (l *ledger) drop(e operate.Event) {
	if t := l.find(e); t.endsIn(e.Branch) && t.alarm != missing {
		delete(l.events, consume.RowEventID(e.Identity))
	}
}

// markDead records that an event which has left the outbox is a dead letter of the producer.
func (l *ledger) markDead(identity, branch string) {
	if t := l.events[consume.RowEventID(identity)]; t.endsIn(branch) {
		t.marks |= producerDead
	}
}

// repair hands a report to replay, unless each of its missing events was replayed before. A
// consumer that is stopped would otherwise get its backlog again and again.
func (l *ledger) repair(r *Report, replay func(*Report) error) error {
	var wanted []*tracked
	for record := range r.check.events.all() {
		if record.verdict != missing {
			continue
		}
		if t := l.events[record.id]; t != nil && t.alarm == missing && !t.replayed {
			wanted = append(wanted, t)
		} else {
			record.verdict = undecided
		}
	}
	if r.Missing = int64(len(wanted)); r.Missing == 0 {
		return nil
	}
	for _, t := range wanted {
		t.replayed = true // also after an error, whose outcome is indeterminate
	}
	return replay(r)
}

// forget removes the proven events that were delivered before a time.
func (l *ledger) forget(before time.Time) {
	maps.DeleteFunc(l.events, func(_ outbox.ID, t *tracked) bool {
		return t.outcome().final() && !t.has(unsent) && t.delivered.Before(before)
	})
}

// doubt drops what was read at the consumer.
func (l *ledger) doubt() {
	for _, t := range l.events {
		if t.marks &^= arrived; t.verdict.final() {
			t.verdict = inFlight
		}
	}
}

// oldest returns the earliest first time of the events that wanted accepts, or [operate.Latest].
func (l *ledger) oldest(wanted func(*tracked) bool) time.Time {
	oldest := operate.Latest
	for _, t := range l.events {
		if wanted(t) {
			oldest = earlier(oldest, t.first)
		}
	}
	return oldest
}

// sum returns the counts of the events, and the time that they hold the proof at.
func (l *ledger) sum() (counts Counts, holds time.Time) {
	holds = operate.Latest
	for _, t := range l.events {
		counts.add(t.outcome())
		holds = earlier(holds, t.holds())
	}
	return counts, holds
}
