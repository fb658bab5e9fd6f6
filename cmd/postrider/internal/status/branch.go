package status

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// Narrow limits the statuses to one branch, unless its name is empty.
func Narrow(ctx context.Context, branch string, readers []Reader, statuses []Outbox) error {
	if branch == "" {
		return nil
	}
	all := make([]*inspect.Status, len(statuses))
	for i, r := range readers {
		all[i] = &statuses[i].Status
		all[i].Branches = append(all[i].Branches, operate.BranchesIn(connect.ConfiguredNames(r.Config, r.Database))...)
	}
	unread := slices.ContainsFunc(all, func(s *inspect.Status) bool { return s.Error != "" }) // which fails the command
	if err := inspect.CheckBranch(branch, all...); err != nil && !unread {
		return exit.Mistake(err)
	}
	for i, s := range all {
		if s.Narrow(branch); s.BlockedKeys > 0 {
			if n, err := readers[i].countBlocked(ctx, readers[i].Database, s); err == nil {
				s.BlockedKeys = n
			}
		}
	}
	return nil
}

// countBlocked counts the blocked keys of a narrowed status, which a store does not count by topic.
func (r Reader) countBlocked(ctx context.Context, d config.Database, s *inspect.Status) (blocked int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	byPrefix := map[string]config.Database{"": d}
	if d.IsPattern() {
		clear(byPrefix)
		for _, schema := range SchemasWith("held", s.Topics) {
			byPrefix[naming.SchemaPrefix(schema)] = d.WithSchema(schema)
		}
	}
	for prefix, one := range byPrefix {
		err := r.Conn.WithOutbox(ctx, one, func(o operate.Outbox) error {
			n, err := o.CountBlocked(ctx, func(e operate.Event) bool { return s.Covers(prefix+e.Topic, e.Branch) })
			blocked += n
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return blocked, nil
}

// SchemasWith returns the schemas of a pattern that have events in a state.
func SchemasWith(state string, topics []relay.TopicReport) (schemas []string) {
	for _, t := range topics {
		counts := map[string]int64{"held": t.HeldEvents, "scheduled": t.ScheduledEvents, "dead": t.DeadEvents}
		if schema, _ := naming.SplitTopic(t.Topic); schema != "" && counts[state] > 0 {
			schemas = append(schemas, schema)
		}
	}
	slices.Sort(schemas)
	return slices.Compact(schemas)
}
