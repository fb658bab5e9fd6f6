package reconcile

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// topic is what a check knows about the selected events of one topic.
type topic struct {
	TopicCounts
	// earliest is when the oldest of them was written.
	earliest time.Time
	// first was delivered first, apart from replayed events. It is nil if there is none.
	first *delivery
	// read says that the consumer has one of them.
	read bool
}

type delivery struct {
	id          outbox.ID
	written, at time.Time
}

// written returns when an event was written, which a replay does not change. For a table without
// that time, it is the time of the first delivery, or zero if that is not known either.
func written(e operate.Event) time.Time {
	if e.Created.IsZero() && e.Generation == 0 || !e.At.IsZero() && e.At.Before(e.Created) {
		return e.At
	}
	return e.Created
}

// filter is the part of the selection that the database can check.
func (c *check) filter(since time.Time) operate.Filter {
	f := operate.Filter{Since: since, Type: c.Type}
	if len(c.Topics) == 1 {
		f.Topic = c.Topics[0]
	}
	return f
}

// selects is the rest of the selection.
func (c *check) selects(e operate.Event) bool {
	return (c.Until.IsZero() || written(e).Before(c.Until)) &&
		(len(c.Topics) == 0 || slices.ContainsFunc(c.Topics, func(pattern string) bool { return relay.MatchTopic(pattern, e.Topic) }))
}

// recordOf returns the record of a row of the producer, or nil if the row is not selected.
func (c *check) recordOf(e operate.Event) *record {
	if !c.selects(e) {
		return nil
	}
	return c.events.find(consume.RowEventID(e.Identity))
}

// readProducer fills the set. It reads the outbox twice, because a replay moves events back there.
func (c *check) readProducer(ctx context.Context) error {
	numbers := map[string]int32{}
	for _, table := range []struct {
		state operate.State
		since time.Time
		marks marks
	}{
		{operate.Pending, time.Time{}, unsent},
		{operate.Dead, c.Since, producerDead},
		{operate.Delivered, c.Since, 0},
		{operate.Pending, time.Time{}, unsent},
	} {
		err := c.walk(ctx, "producer", c.producer.Outbox, table.state, c.filter(table.since), func(e operate.Event) {
			if !c.selects(e) {
				return
			}
			number, known := numbers[e.Topic]
			if !known {
				number = int32(len(c.topics))
				numbers[e.Topic], c.topics = number, append(c.topics, topic{TopicCounts: TopicCounts{Topic: e.Topic}, earliest: written(e)})
			}
			id, t := consume.RowEventID(e.Identity), &c.topics[number]
			c.events.add(record{id: id, at: e.At.UnixMicro(), topic: number, marks: table.marks})
			t.earliest = earlier(t.earliest, written(e))
			if e.State == operate.Delivered && e.Generation == 0 && (t.first == nil || e.At.Before(t.first.at)) {
				t.first = &delivery{id, written(e), e.At}
			}
		})
		if err != nil {
			return err
		}
	}
	c.events.seal()
	for _, pattern := range c.Topics {
		if !slices.ContainsFunc(c.topics, func(t topic) bool { return relay.MatchTopic(pattern, t.Topic) }) {
			c.report.note("no_events", "no selected event has the topic %q", pattern)
		}
	}
	return nil
}

// startupSlack lets a period be as long as the retention, although its start was computed before the check began.
const startupSlack = 10 * time.Second

// checkHistory reports the parts of the period that the history may have lost. It runs after the
// history was read, so that it also notices a cleanup during the check.
func (c *check) checkHistory(ctx context.Context) error {
	oldest, _, err := c.producer.Events(ctx, operate.Delivered, operate.Filter{}, "", 1)
	switch {
	case err != nil:
		return err
	case len(oldest) == 0:
		c.report.doubt("no_history", "the producer's history is empty: nothing was delivered, the events have expired, or its relays keep none")
		return nil
	case c.producer.HasHistoryTable() && oldest[0].At.After(c.Since): // an adopted table is not ordered by time
		c.report.note("history_begins", "the producer's history begins at %s", stamp(oldest[0].At))
	}
	if c.Since.IsZero() {
		return nil
	}
	before, _, err := c.producer.Events(ctx, operate.Delivered, operate.Filter{Until: c.Since}, "", 1)
	if err != nil {
		return err
	}
	if kept := c.began.Add(-c.producer.Retention); len(before) == 0 && c.Since.Before(kept.Add(-startupSlack)) {
		c.report.doubt("history_pruned", "the period is longer than the producer's retention: events that were delivered before %s cannot be checked",
			stamp(earlier(kept, oldest[0].At)))
	}
	prunes, err := operationsSince(ctx, c.producer.Outbox, operate.Prune, c.Since)
	for _, op := range prunes {
		if prunedUntil(op).After(c.Since) {
			c.report.doubt("history_pruned", "operation %d has pruned the producer's history (%s): those events cannot be checked", op.ID, op.Selection)
			break
		}
	}
	return err
}

// prunedUntil returns the upper bound of a prune. A finished one has it only as the last part of its selection.
func prunedUntil(op operate.Operation) time.Time {
	until, err := time.Parse(time.RFC3339Nano, op.Selection[strings.LastIndexByte(op.Selection, '=')+1:])
	if err != nil {
		return op.Planned
	}
	return until
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
