package checkup

import (
	"cmp"
	"context"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/inspect"
)

// routesCheck finds the branches that the configured routes lack, as with an outdated file: those that
// take new events by their record, and those whose copies still wait.
// With a pattern of schemas, it tells whether any tenant's outbox still needs such a branch.
type routesCheck struct {
	conn     connect.Connector
	database config.Database
	outbox   inspect.Outbox
	routed   inspect.Routed
}

// run names a branch of a topic once, however many schemas of a pattern have it.
func (c routesCheck) run(ctx context.Context) (found doctor.Findings, unread error) {
	named := map[string]bool{}
	add := func(topic string, branches []string, problem, hint string) {
		before := len(named)
		for _, branch := range branches {
			named[naming.CopyTopic(topic, branch)] = true
		}
		if len(named) > before {
			found = append(found, doctor.Finding{Severity: doctor.Action, Problem: "with this configuration, " + problem, Hint: hint})
		}
	}
	examine := func(o inspect.Outbox, prefix string) {
		controls, err := o.Backend.Monitor().Controls(ctx)
		report, uncounted := o.Health(ctx)
		unread = cmp.Or(unread, err, uncounted)
		for _, record := range controls {
			topic := prefix + record.Name
			if record.Kind != storeapi.ControlBranches || !c.routed(topic, "") {
				continue
			}
			record.Reason = branchrecord.At(record.Reason, time.Now())
			if lacked := branchrecord.Lacked(record.Reason, func(name string) bool { return c.routed(topic, name) }); len(lacked) > 0 {
				lacksAll := len(lacked) == len(branchrecord.Active(record.Reason))
				cause, hint := selfreport.ExplainLack(topic, lacksAll, lacked...)
				add(record.Name, lacked, cause, hint)
			}
		}
		for _, t := range report.Topics {
			if topic := prefix + t.Topic; t.PendingEvents > 0 && c.routed(topic, "") && !c.routed(topic, t.Branch) {
				missing := advice.MissingBranch(topic, t.Branch)
				add(t.Topic, []string{t.Branch}, missing.Problem, missing.Hint)
			}
		}
	}
	if !c.database.IsPattern() {
		examine(c.outbox, "")
		return found, unread
	}
	schemas, err := c.conn.Schemas(ctx, c.database)
	for _, schema := range schemas {
		examine(c.outbox.Tenant(schema), naming.SchemaPrefix(schema))
	}
	return found, cmp.Or(err, unread)
}
