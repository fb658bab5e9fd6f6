package sqldoctor

import (
	"context"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/heartbeat"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// A writer that disagrees with its relay about a name fills another outbox, while the relay's own
// looks healthy. Each of these queries takes the examined schema, and lists the tables that may
// hold the leases of an outbox: the schema, the name, and an estimate of the events that no relay
// serves, for a role that cannot read that outbox.
const (
	// An outbox that is attached to a hub has its leases there.
	postgresOutboxes = `
SELECT n.nspname, r.relname, CASE WHEN pg_stat_get_live_tuples(r.oid) = 0 THEN coalesce(pg_stat_get_live_tuples(o.oid), 0) ELSE 0 END
FROM pg_class r JOIN pg_namespace n ON n.oid = r.relnamespace
JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = (left(r.relname, -6) || '_control')::name
LEFT JOIN pg_class o ON o.relnamespace = n.oid AND o.relname = left(r.relname, -6)::name
WHERE right(r.relname, 6) = '_relay' AND r.relkind = 'r'
	AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND right(tgname, 7) = '_noting')
ORDER BY n.nspname NOT IN ($1, 'public'), 1, 2`
	mysqlOutboxes = `
SELECT IF(TABLE_SCHEMA = DATABASE() AND asked.name = '', '', TABLE_SCHEMA), TABLE_NAME, 0
FROM information_schema.TABLES, (SELECT ? AS name) asked
WHERE TABLE_SCHEMA IN (asked.name, DATABASE()) AND RIGHT(TABLE_NAME, 6) = '_relay' ORDER BY 1, 2`
	sqliteOutboxes = `SELECT ?, name, 0 FROM sqlite_master WHERE type = 'table' AND name GLOB '*_relay' ORDER BY 2`
)

// maxOutboxes bounds the findings, because each of many tenants may have an outbox.
const maxOutboxes = 10

// neighbor is another outbox of the database.
type neighbor struct {
	outbox.Names
	estimate int64
}

// otherOutboxes makes the check for outboxes that have waiting events and no relay.
func otherOutboxes(query string) func(*exam, context.Context) error {
	return func(e *exam, ctx context.Context) error {
		var all []neighbor
		var n neighbor
		err := e.each(ctx, query, []any{e.Names.Schema}, []any{&n.Schema, &n.Prefix, &n.estimate}, func() {
			n.Prefix = strings.TrimSuffix(n.Prefix, "_relay")
			ownSchema := n.Schema == e.Names.Schema || e.Schemas != "" && naming.MatchTopic(e.Schemas, n.Schema)
			if !ownSchema || n.Prefix != e.Names.Prefix {
				all = append(all, n)
			}
		})
		if err != nil {
			return err
		}
		for _, n := range all {
			if len(e.findings) < maxOutboxes && ctx.Err() == nil {
				n.examine(ctx, e)
			}
		}
		return ctx.Err()
	}
}

// examine only makes notes, because the outbox may be another team's.
func (n neighbor) examine(ctx context.Context, e *exam) {
	const hint = "if they are this application's events, give its writers and its relay the same schema and prefix; " +
		`"postrider relay --once" with that outbox's --schema and --prefix delivers them`
	name := strings.TrimPrefix(n.Schema+"."+n.Prefix, ".")
	switch waiting, err := n.unserved(ctx, e); {
	case err == nil && waiting > 0:
		e.find(doctor.Note, hint, "another outbox, %s, has no relay, and waiting events: %d", name, waiting)
	case err != nil && n.estimate > 0:
		e.find(doctor.Note, hint, "another outbox, %s, cannot be read, but its statistics show no relay, and waiting events: %d", name, n.estimate)
	}
}

// unserved counts the pending events of an outbox, unless a relay has renewed its lease within MaxAge.
func (n neighbor) unserved(ctx context.Context, e *exam) (waiting int64, err error) {
	names := n.WithDefaults(e.Dialect)
	var beat int64
	served, now := false, time.Now().UnixMilli()
	err = e.each(ctx, names.Expand(e.Dialect, `SELECT beat FROM {{relay}}`), nil, []any{&beat}, func() {
		served = served || heartbeat.Decode(beat, now, now).Silent <= e.MaxAge
	})
	if err != nil || served {
		return 0, err
	}
	err = e.DB.QueryRowContext(ctx, names.Expand(e.Dialect, `SELECT coalesce(sum(pending_events), 0) FROM {{health}}`)).Scan(&waiting)
	return waiting, err
}
