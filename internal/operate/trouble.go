package operate

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// FailedEvents returns up to limit events that are held for a failure of their own: the
// heads of closed keys. more says that there may be others.
func (o Outbox) FailedEvents(ctx context.Context, limit int) (events []Event, more bool, err error) {
	read := 0
	err = o.walk(ctx, Search{State: Held, Heads: true, Limit: limit + 1}, func(e Event) bool {
		read++
		if more = len(events) == limit || read > pageRows; !more && o.Takes(Skip, e) {
			events = append(events, e)
		}
		return !more
	})
	return events, more, err
}

// Cause is the dead letters of a topic that died alike.
type Cause struct {
	Topic string `json:"topic"`
	Class string `json:"cause_class"`
	// Text is their error; where they are Various, that of the first.
	Text    string    `json:"cause"`
	Various bool      `json:"various,omitempty"`
	Events  int       `json:"events"`
	Last    time.Time `json:"last_at,omitzero"`
}

// mostTexts is how many errors of one topic and class are told apart. Errors that quote
// a size or an id all differ, and would each make a group of one.
const mostTexts = 5

// Causes groups the oldest dead letters, up to limit of them, the largest group first.
// more says that there are others.
func (o Outbox) Causes(ctx context.Context, limit int) (causes []Cause, more bool, err error) {
	events, next, err := o.Events(ctx, Dead, Filter{}, "", limit)
	classes := map[[2]string][]Cause{}
	for _, e := range events {
		class := [2]string{e.Topic, e.CauseClass}
		groups := classes[class]
		i := slices.IndexFunc(groups, func(c Cause) bool { return c.Various || c.Text == e.Cause })
		switch {
		case i < 0 && len(groups) < mostTexts:
			i, groups = len(groups), append(groups, Cause{Topic: e.Topic, Class: e.CauseClass, Text: e.Cause})
		case i < 0:
			for _, other := range groups[1:] {
				groups[0].Events += other.Events
			}
			groups[0].Various = true
			i, groups = 0, groups[:1]
		}
		groups[i].Events++
		groups[i].Last = e.At
		classes[class] = groups
	}
	for _, groups := range classes {
		causes = append(causes, groups...)
	}
	slices.SortFunc(causes, func(a, b Cause) int {
		return cmp.Or(cmp.Compare(b.Events, a.Events), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Class, b.Class), cmp.Compare(a.Text, b.Text))
	})
	return causes, next != "", err
}
