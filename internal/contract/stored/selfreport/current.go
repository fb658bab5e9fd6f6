package selfreport

import (
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/relay/driver"
)

// A relay does not read the topics that it cannot send, so it does not see that their events were
// cancelled. The page, "status" and the metrics therefore all test its report against the counts of the
// outbox: a condition whose events are gone has ended. They do not ask a relay whose lease has
// expired at all, because what it last saw is no longer known to be true.

// Backlog says which topics have pending events.
type Backlog struct {
	any, cut bool
	topics   map[string]bool
}

// BacklogOf takes the counts with or without [driver.Report.WithBranches].
func BacklogOf(counts driver.Report) Backlog {
	b := Backlog{any: counts.PendingEvents > 0, cut: counts.TopicsCut, topics: map[string]bool{}}
	for _, t := range counts.Topics {
		stored := t.Topic
		if t.Branch != "" {
			stored = naming.CopyTopic(t.Topic, t.Branch)
		}
		b.topics[stored] = b.topics[stored] || t.PendingEvents > 0
	}
	return b
}

// Lacks reports whether a stored topic is known to have no pending event.
func (b Backlog) Lacks(topic string) bool { return !b.cut && !b.topics[topic] }

// Current returns the conditions of a report for which events still wait. ignored leaves out further topics.
func (r Report) Current(b Backlog, ignored func(topic string) bool) Report {
	ended := func(topic string) bool { return b.Lacks(topic) || ignored != nil && ignored(topic) }
	now := Report{Partial: r.Partial, NoRoute: slices.DeleteFunc(slices.Clone(r.NoRoute), ended)}
	for _, o := range r.Outages {
		topics := o.AllTopics()
		o.Topics = slices.DeleteFunc(topics, ended) // Keys stays, and tells that a topic has other destinations
		mayHaveEvents := b.any && (len(topics) == 0 || r.Partial)
		if len(o.Topics) > 0 || mayHaveEvents || o.Refused {
			now.Outages = append(now.Outages, o)
		}
	}
	if b.any {
		now.Failing = slices.Clone(r.Failing)
	}
	return now
}
