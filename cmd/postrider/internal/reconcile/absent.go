package reconcile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/operate"
)

// # Absent events
//
// The two possible mistakes differ in cost. If a "missing" event is still in the broker, a repair
// sends a duplicate, which the inbox skips. If it was applied and the inbox does not show that,
// a repair applies it twice. So time decides between in flight and missing, but an event is
// unknown whenever its entry may have been pruned or may have another id.

// reason explains the verdict on an absent event. It is the code of a [Note].
type reason string

const (
	lost          reason = ""
	inBroker      reason = "in_broker"
	consumerIdle  reason = "consumer_idle"
	inboxPruned   reason = "inbox_pruned"
	topicUnread   reason = "topic_unread"
	sourceDiffers reason = "other_source"
	idDiffers     reason = "other_id"
	moved         reason = "moved"
)

// explanations take a number of events.
var explanations = map[reason]string{
	inBroker:      "%s may still be in the broker; if the consumer has no backlog, check again with --grace 0s",
	consumerIdle:  "the consumer has recorded nothing since the delivery of %s; if it is stopped, start it and check again",
	inboxPruned:   "cannot tell for %s: the consumer's records do not reach back that far; if they were not pruned, add --assume-missing",
	topicUnread:   "cannot tell for %s: the consumer has no event of the same topic; select its topics with --topic, or add --assume-missing if it reads them and records Postrider's ids",
	sourceDiffers: "cannot tell for %s: the inbox has the id from another source; use the relay's configuration, or add --assume-missing if that source is another producer",
	idDiffers:     "cannot tell for %s: the consumer has since recorded messages by their position or by id_from; if those belong to other topics, add --assume-missing",
	moved:         "cannot tell for %s that left the history during the check; check again",
}

func (c *check) judgeAbsent(e operate.Event, r *record, seen evidence) (verdict, reason) {
	t := &c.topics[r.topic]
	switch {
	case e.At.After(c.began.Add(-c.Grace)) || !e.At.IsZero() && !e.At.Before(seen.reading): // an adopted table may have no times
		return inFlight, inBroker
	case c.AssumeMissing:
	case r.has(otherSource):
		return unknown, sourceDiffers
	case !written(e).After(seen.keptSince) && (seen.prunedEarly || !c.tooYoungToPrune(e, t)):
		return unknown, inboxPruned
	case !t.read && !seen.lastUnmatched.Before(t.earliest): // those entries may be these events
		return unknown, topicUnread
	case !t.read && len(c.Topics) == 0 && len(c.topics) > 1: // the topic may be for other consumers
		return unknown, topicUnread
	case seen.lastSubstitute.After(written(e).Add(-clockMargin)) && !seen.lastSubstitute.IsZero():
		return unknown, idDiffers
	}
	if e.At.After(seen.lastEntry) {
		return missing, consumerIdle
	}
	return missing, lost
}

// defaultReplay is the retention that a prune of the inbox assumes the producer to have.
const defaultReplay = 24 * time.Hour

// tooYoungToPrune decides for a new consumer, whose oldest entry is newer than the events that
// waited for it. A prune keeps entries for the producer's retention. Not every shorter one leaves
// a trace, so the consumer must also still know the event that the topic delivered first.
func (c *check) tooYoungToPrune(e operate.Event, t *topic) bool {
	return written(e).After(c.began.Add(-min(c.producer.Retention, defaultReplay))) &&
		t.first != nil && c.events.find(t.first.id).has(prunable) &&
		(e.Generation == 0 || !written(e).Before(t.first.written))
}

// judge gives each event its verdict, and completes the report.
func (c *check) judge(ctx context.Context, seen evidence) error {
	left, since := 0, operate.Latest
	for r := range c.events.all() {
		if r.has(arrived) {
			c.topics[r.topic].read = true
		}
		if r.verdict = r.byMarks(); r.verdict == absent {
			left, since = left+1, earlier(since, time.UnixMicro(r.at))
		}
	}
	if left > 0 {
		if err := c.judgeAllAbsent(ctx, seen, since, left); err != nil {
			return err
		}
	}
	for r := range c.events.all() {
		c.report.add(r.verdict)
		c.topics[r.topic].add(r.verdict)
	}
	for _, t := range c.topics {
		c.report.Topics = append(c.report.Topics, t.TopicCounts)
	}
	slices.SortFunc(c.report.Topics, func(a, b TopicCounts) int { return cmp.Compare(a.Topic, b.Topic) })
	c.report.Conclusive = c.report.Conclusive && c.report.Unknown == 0
	return nil
}

// judgeAllAbsent reads the absent events from the history again, because their records hold too little.
func (c *check) judgeAllAbsent(ctx context.Context, seen evidence, since time.Time, left int) error {
	if !operate.Plausible(since) {
		since = c.Since
	}
	reasons, step := map[reason]int{}, c.progress("the events that have not arrived")
	lists := map[verdict]*[]operate.Event{missing: &c.report.MissingEvents, unknown: &c.report.UnknownEvents}
	err := c.producer.Walk(ctx, operate.Delivered, c.filter(since), func(e operate.Event) bool {
		step()
		r := c.recordOf(e)
		if r == nil || r.verdict != absent || e.At.UnixMicro() < r.at { // the last delivery counts
			return true
		}
		var why reason
		r.verdict, why = c.judgeAbsent(e, r, seen)
		if list := lists[r.verdict]; list != nil && (c.Limit == 0 || len(*list) < c.Limit) {
			*list = append(*list, e)
		}
		reasons[why]++
		left--
		return left > 0
	})
	reasons[moved] = left
	for _, why := range slices.Sorted(maps.Keys(explanations)) {
		if reasons[why] > 0 {
			c.report.note(string(why), explanations[why], english.Plural(reasons[why], "event", ""))
		}
	}
	return err
}
