package operate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
)

// Cause is the events that have failed alike: they have the same topic, branch and class, and exactly
// the same error. The class says in one word why they were given up, such as "rejected" or "expired".
type Cause struct {
	// Topic and Branch are empty in a [Plan], which counts those by themselves.
	Topic  string `json:"topic,omitempty"`
	Branch string `json:"branch,omitempty"`
	Class  string `json:"cause_class"`
	// Text is their whole error. Hash selects the same as [Filter.WholeCause], also if Text is
	// empty or is shown without a secret.
	Text   string    `json:"cause"`
	Hash   string    `json:"cause_hash"`
	Events int       `json:"events"`
	Last   time.Time `json:"last_at,omitzero"`
}

func causeHash(text string) string { return naming.HashKey("cause " + text) }

// causeCounts counts events by their causes. Errors that quote an id all differ, so it takes only
// the first mostCauses.
type causeCounts map[[4]string]*Cause

const mostCauses = 10_000

func (all causeCounts) add(topic, branch string, e Event) {
	key := [4]string{topic, branch, e.CauseClass, e.Cause}
	if all[key] == nil && len(all) < mostCauses {
		all[key] = &Cause{Topic: topic, Branch: branch, Class: e.CauseClass, Text: e.Cause, Hash: causeHash(e.Cause)}
	}
	if c := all[key]; c != nil {
		c.Events++
		if e.At.After(c.Last) {
			c.Last = e.At
		}
	}
}

// sorted returns the largest group first.
func (all causeCounts) sorted() (causes []Cause) {
	for _, c := range all {
		causes = append(causes, *c)
	}
	slices.SortFunc(causes, func(a, b Cause) int {
		return cmp.Or(cmp.Compare(b.Events, a.Events), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Branch, b.Branch),
			cmp.Compare(a.Class, b.Class), cmp.Compare(a.Text, b.Text))
	})
	return causes
}

// Causes groups the newest dead letters, up to limit of them, the largest group first.
// more says that there are others.
func (r Reader) Causes(ctx context.Context, limit int) (causes []Cause, more bool, err error) {
	r.showsDestinations = false
	page, err := r.NewestEvents(ctx, Dead, Filter{}, "", limit)
	counts := causeCounts{}
	for _, e := range page.Events {
		counts.add(e.Topic, e.Branch, e)
	}
	return counts.sorted(), page.Next != "", err
}
