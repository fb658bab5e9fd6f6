package relay

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// messages decides what would become of a row, and of each of its copies.
func (v *previewer) messages(ctx context.Context, t *topic, row *Row) (all []PreviewMessage) {
	own := v.message(ctx, t, row)
	if t.route == nil || t.route.broker != splits || own.Outcome != OutcomeSend {
		return []PreviewMessage{own}
	}
	branches, _ := t.branchesOf(row) // message has reported an error
	for _, branch := range branches {
		copied := *row
		copied.Topic, copied.Attempts, copied.LastError = CopyTopic(t.name, branch), 0, ""
		all = append(all, v.message(ctx, v.router.topic(copied.Topic), &copied))
	}
	return all
}

// sinkOutcome fills in what a route that sends nothing does with a row. The error is the event's failure.
func sinkOutcome(m *PreviewMessage, t *topic, row *Row) error {
	reason := "its route drops the event"
	if t.branch != "" {
		reason = "its branch drops the event"
	}
	if t.route.broker == splits {
		if branches, err := t.branchesOf(row); err != nil || len(branches) > 0 {
			return err
		}
		reason = "no branch takes the event, and its route drops such events"
	}
	m.Outcome, m.Reason = OutcomeDrop, reason
	return nil
}

// awaitFormerBranches corrects the messages of the topics that would wait for the copies of a former
// branch, by the rule of [Splitter.SetBranches].
func (v *previewer) awaitFormerBranches(report Report) {
	for _, waiting := range report.Topics {
		name, branch := CutBranch(waiting.Topic)
		if branch == "" || waiting.PendingEvents == 0 {
			continue
		}
		rt, recorded := v.router.topic(name).route, strings.Split(v.records[name], ",")
		if rt == nil || rt.record == v.records[name] || slices.Contains(rt.names, branch) {
			continue
		}
		adds := slices.ContainsFunc(rt.names, func(name string) bool { return !slices.Contains(recorded, name) })
		if len(rt.names) > 0 && !adds && rt.beforeMerge(recorded) == nil {
			continue
		}
		for i, stored := range v.sources {
			if m := &v.out.Messages[i]; stored == name && (m.Outcome == OutcomeSend || m.Outcome == OutcomeDrop) {
				m.Outcome, m.Reason = OutcomeBehind, fmt.Sprintf("it would wait until the events for the former branch %q have left the outbox", branch)
			}
		}
	}
}
