package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/stored/branchrecord"
	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay"
)

// routesCheck finds the recorded branches that the configured routes lack, as with an outdated file.
type routesCheck struct {
	conn     connector
	database config.Database
	outbox   inspect.Outbox
	routed   inspect.Routed
}

// run names a branch of a topic once, however many schemas of a pattern have it.
func (c routesCheck) run(ctx context.Context) (found doctor.Findings, unread error) {
	named := map[string]bool{}
	examine := func(o inspect.Outbox, prefix string) {
		controls, err := o.Backend.Monitor().Controls(ctx)
		unread = cmp.Or(unread, err)
		for _, record := range controls {
			topic := prefix + record.Name
			if record.Kind != relay.ControlBranches || !c.routed(topic, "") {
				continue
			}
			lacked := branchrecord.Lacked(record.Reason, func(name string) bool { return c.routed(topic, name) })
			if copies := relay.CopyTopic(record.Name, strings.Join(lacked, ",")); len(lacked) > 0 && !named[copies] {
				named[copies] = true
				lacksAll := len(lacked) == len(branchrecord.Active(record.Reason))
				cause, hint := selfreport.ExplainLack(topic, lacksAll, lacked...)
				found = append(found, doctor.Finding{Severity: doctor.Action, Problem: "with this configuration, " + cause, Hint: hint})
			}
		}
	}
	if !c.database.IsPattern() {
		examine(c.outbox, "")
		return found, unread
	}
	schemas, err := c.conn.schemas(ctx, c.database)
	for _, schema := range schemas {
		examine(c.outbox.Tenant(schema), relay.SchemaPrefix(schema))
	}
	return found, cmp.Or(err, unread)
}
