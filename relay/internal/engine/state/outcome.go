package state

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Verdict is what to write for a failed event. It is a dead letter if death is set, and otherwise the mark.
type Verdict struct {
	Mark  driver.Mark
	Death *driver.Death
}

// HeldFor returns the verdict with a mark that holds its row for a retry.
func (v Verdict) HeldFor(wait time.Duration) Verdict {
	v.Mark.Held, v.Mark.After = driver.HeldRetry, wait
	return v
}

// Outcomes are written together, in one settlement.
type Outcomes struct {
	Delivered []*Item
	Untaken   []*Item // to be dropped, because no branch takes them; their batch releases them
	Marks     []driver.Mark
	Dead      []driver.Death
}

func (o *Outcomes) Len() int { return len(o.Delivered) + len(o.Untaken) + len(o.Marks) + len(o.Dead) }

func (o *Outcomes) Deliver(it *Item) { o.Delivered = append(o.Delivered, it) }

func (o *Outcomes) DropUntaken(items []*Item) { o.Untaken = append(o.Untaken, items...) }

// SentAndDropped returns the rows that leave for the history, by what has become of them.
func (o *Outcomes) SentAndDropped() (sent, dropped []*Item) {
	if !slices.ContainsFunc(o.Delivered, (*Item).isDropped) {
		return o.Delivered, o.Untaken
	}
	dropped = slices.Clone(o.Untaken)
	for _, it := range o.Delivered {
		if it.isDropped() {
			dropped = append(dropped, it)
		} else {
			sent = append(sent, it)
		}
	}
	return sent, dropped
}

func (o *Outcomes) Add(v Verdict) {
	if v.Death != nil {
		o.Dead = append(o.Dead, *v.Death)
		return
	}
	m := v.Mark
	m.Error = errclass.CleanText(m.Error, errclass.MaxErrorBytes)
	o.Marks = append(o.Marks, m)
}

// Unmark drops the marks of a row.
func (o *Outcomes) Unmark(id driver.RowID) {
	o.Marks = slices.DeleteFunc(o.Marks, func(m driver.Mark) bool { return m.ID == id })
}

// ForgetDead drops the dead letters after a lost lease: the lanes' new owner decides about those events.
func (o *Outcomes) ForgetDead() { o.Dead = nil }

// Split keeps the first n delivered rows, and returns the others.
func (o *Outcomes) Split(n int) Outcomes {
	n = min(n, len(o.Delivered))
	rest := append([]*Item(nil), o.Delivered[n:]...)
	o.Delivered = o.Delivered[:n]
	return Outcomes{Delivered: rest}
}

func (o *Outcomes) Settlement(fence driver.Fence) driver.Settlement {
	s := driver.Settlement{Fence: fence, Marks: LastMarks(o.Marks), Dead: o.Dead, Delivered: make([]driver.Ref, len(o.Delivered))}
	for i, it := range o.Delivered {
		s.Delivered[i] = it.Row.Ref
	}
	for _, it := range o.Untaken {
		s.Delivered = append(s.Delivered, it.Row.Ref)
	}
	_, dropped := o.SentAndDropped()
	for _, it := range dropped {
		s.Dropped = append(s.Dropped, it.Row.Ref)
	}
	return s
}

// LastMarks keeps only the last mark of each row. A statement that names a row twice may apply either.
func LastMarks(marks []driver.Mark) []driver.Mark {
	if len(marks) < 2 {
		return marks
	}
	at := make(map[driver.RowID]int, len(marks))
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

// Deferred is the mark of a row that waits without counting an attempt. A longer wait than
// longestRetry would look like a step of the database's clock, so the row is deferred again then.
func Deferred(it *Item, wait time.Duration, cause error) driver.Mark {
	m := LastError(it, it.Row.LastError)
	if m.Held, m.After = driver.HeldRetry, min(wait, backoff.LongestRetry); cause != nil {
		m.Error = errclass.CauseOf(cause)
	}
	return m
}

// LastError is the mark that changes only a row's last error.
func LastError(it *Item, text string) driver.Mark {
	return driver.Mark{Ref: it.Row.Ref, Attempts: it.Row.Attempts, Error: text}
}
