package settle

import (
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Outcomes are written together, in one settlement.
type Outcomes struct {
	delivered []*buffer.Item
	untaken   []*buffer.Item // to be dropped, because no branch takes them; their batch releases them
	marks     []storeapi.Mark
	dead      []storeapi.Death
}

// Delivered is the number of events that a broker has accepted.
func (o *Outcomes) Delivered() int { return len(o.delivered) }

// Dead is the number of dead letters.
func (o *Outcomes) Dead() int { return len(o.dead) }

// Len is the number of all outcomes.
func (o *Outcomes) Len() int { return len(o.delivered) + len(o.untaken) + len(o.marks) + len(o.dead) }

// Deliver adds an event that was accepted.
func (o *Outcomes) Deliver(it *buffer.Item) { o.delivered = append(o.delivered, it) }

// OnlyDeliveries returns the outcomes that need no space.
func (o *Outcomes) OnlyDeliveries() Outcomes { return Outcomes{delivered: o.delivered} }

func isDropped(it *buffer.Item) bool { return it.Queue.Topic.Route.Adapter == routing.Drops }

// sentAndDropped returns the rows that leave for the history, by what has become of them.
func (o *Outcomes) sentAndDropped() (sent, dropped []*buffer.Item) {
	if !slices.ContainsFunc(o.delivered, isDropped) {
		return o.delivered, o.untaken
	}
	dropped = slices.Clone(o.untaken)
	for _, it := range o.delivered {
		if isDropped(it) {
			dropped = append(dropped, it)
		} else {
			sent = append(sent, it)
		}
	}
	return sent, dropped
}

// Add adds a mark or a dead letter.
func (o *Outcomes) Add(v buffer.Verdict) {
	if v.Death != nil {
		o.dead = append(o.dead, *v.Death)
		return
	}
	m := v.Mark
	m.Error = errclass.CleanText(m.Error, errclass.MaxErrorBytes)
	o.marks = append(o.marks, m)
}

// unmark drops the marks of a row.
func (o *Outcomes) unmark(id storeapi.RowID) {
	o.marks = slices.DeleteFunc(o.marks, func(m storeapi.Mark) bool { return m.ID == id })
}

// forgetDead drops the dead letters after a lost lease: the lanes' new owner decides about those events.
func (o *Outcomes) forgetDead() { o.dead = nil }

// split keeps the first n delivered rows, and returns the others.
func (o *Outcomes) split(n int) Outcomes {
	n = min(n, len(o.delivered))
	rest := append([]*buffer.Item(nil), o.delivered[n:]...)
	o.delivered = o.delivered[:n]
	return Outcomes{delivered: rest}
}

// Settlement returns the outcomes as a store takes them.
func (o *Outcomes) Settlement(fence driver.Fence) storeapi.Settlement {
	s := storeapi.Settlement{Fence: fence, Marks: lastMarks(o.marks), Dead: o.dead, Delivered: make([]storeapi.Ref, len(o.delivered))}
	for i, it := range o.delivered {
		s.Delivered[i] = it.Row.Ref
		if it.Unhandled() {
			s.Ignored = append(s.Ignored, it.Row.Ref)
		}
	}
	for _, it := range o.untaken {
		s.Delivered = append(s.Delivered, it.Row.Ref)
	}
	_, dropped := o.sentAndDropped()
	for _, it := range dropped {
		s.Dropped = append(s.Dropped, it.Row.Ref)
	}
	return s
}

// lastMarks keeps only the last mark of each row. A statement that names a row twice may apply either.
func lastMarks(marks []storeapi.Mark) []storeapi.Mark {
	if len(marks) < 2 {
		return marks
	}
	at := make(map[storeapi.RowID]int, len(marks))
	out := marks[:0:0]
	for _, m := range marks {
		if i, ok := at[m.ID]; ok {
			out[i] = m
			continue
		}
		at[m.ID] = len(out)
		out = append(out, m)
	}
	return out
}

// Count records outcomes that have committed.
func (o *Outcomes) Count(m *env.Metrics, result storeapi.Settled) {
	sent, dropped := o.sentAndDropped()
	held := result.Postponed
	for i := range o.marks {
		if how := o.marks[i].Held; how == storeapi.HeldRetry || how == storeapi.HeldBlocked {
			held++
		}
	}
	m.Drains.Left(rowsOf(o.delivered))
	m.Committed(rowsOf(sent), rowsOf(dropped), held, len(o.dead)-result.Postponed, result)
}

func rowsOf(items []*buffer.Item) env.Rows {
	return env.Rows{Len: len(items), At: func(i int) *storeapi.Row { return &items[i].Row }}
}
