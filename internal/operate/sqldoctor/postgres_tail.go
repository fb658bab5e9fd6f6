package sqldoctor

import (
	"context"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// Tail is what a relay with read: tail depends on. Its fields are for PostgreSQL.
type Tail struct {
	Publication outbox.Publication
	// Connect opens a replication connection as the relay would, and closes it. It makes
	// no slot: that could wait for other transactions, and take the last one from a relay.
	Connect func(context.Context) error
}

// polls ends each finding here: none of them loses or stops an event.
const polls = ", so the relay polls"

// ourSlots are those of this database's relays. One that has confirmed no position is
// still being created.
const ourSlots = `(SELECT * FROM pg_replication_slots WHERE temporary AND database = current_database() AND starts_with(slot_name, 'postrider_')) ours`

// postgresTail finds all obstacles at once, where a relay meets only the first: several
// of them take a restart of the server to remove.
func (e *exam) postgresTail(ctx context.Context) error {
	const query = `
SELECT current_setting('wal_level'), current_setting('max_replication_slots')::int, (SELECT count(*) FROM pg_replication_slots),
	EXISTS (SELECT FROM ` + ourSlots + `),
	ARRAY['*', lower(current_setting('application_name'))] && regexp_split_to_array(lower(current_setting('synchronous_standby_names')), '[[:space:],()"]+')`
	var level, problem string
	var slots, used int
	var served, anyStandby bool
	if err := e.DB.QueryRowContext(ctx, query).Scan(&level, &slots, &used, &served, &anyStandby); err != nil {
		return err
	}
	if level != "logical" {
		e.find(doctor.Action, "ALTER SYSTEM SET wal_level = logical, and restart the server; on Amazon RDS and Aurora set rds.logical_replication = 1, on Cloud SQL cloudsql.logical_decoding = on",
			"wal_level is %s"+polls, level)
	}
	if anyStandby {
		e.find(doctor.Action, "name only the standbys there: neither * nor the relay's application_name", "synchronous_standby_names would take a reader of the log for a standby"+polls)
	}
	if used >= slots {
		e.exhausted(served, "replication slot", "max_replication_slots")
	}
	if err := e.DB.QueryRowContext(ctx, e.Tail.Publication.ProblemSQL()).Scan(&problem); err != nil {
		return err
	}
	if problem != "" {
		e.find(doctor.Action, `run "postrider migrate up --tail" as the table's owner`, "publication %s %s"+polls, e.Tail.Publication.Name, problem)
	}
	if err := e.slotBlockers(ctx); err != nil {
		return err
	}
	e.replicationConnection(ctx, served)
	return nil
}

// exhausted is no fault yet where a relay has got the last one.
func (e *exam) exhausted(served bool, what, setting string) {
	hint := "raise " + setting + " and restart the server, or free one"
	if served {
		e.find(doctor.Note, hint, "no %s is free: a relay has one, but its successor would poll until that is given back", what)
		return
	}
	e.find(doctor.Action, hint, "no %s is free"+polls, what)
}

// slotBlockers names whom the creation of a slot waits for: any transaction that has
// written, in any database. It is normal for a moment.
func (e *exam) slotBlockers(ctx context.Context) error {
	const query = postgresSessions + `
	AND a.pid IN (SELECT unnest(pg_blocking_pids(l.pid)) FROM ` + ourSlots + ` JOIN pg_locks l ON l.pid = active_pid
		WHERE confirmed_flush_lsn IS NULL AND l.waitstart < clock_timestamp() - interval '1 second')`
	var s doctor.Session
	return e.each(ctx, query, nil, sessionColumns(&s), func() {
		e.blame(s, terminate(s.PID)+"; the relay polls meanwhile", "keeps the relay's replication slot from being created")
	})
}

func (e *exam) replicationConnection(ctx context.Context, served bool) {
	err := e.Tail.Connect(ctx)
	if err == nil {
		return
	}
	switch sqlcode.Postgres(err) {
	case sqlcode.Denied:
		e.find(doctor.Action, `run what "postrider grants --tail --relay ROLE" prints`, "the relay's role lacks the REPLICATION attribute"+polls)
	case sqlcode.NoConnectionLeft:
		e.exhausted(served, "walsender", "max_wal_senders")
	default:
		e.find(doctor.Action, "if a pooler is in the way, give the server's own address as direct_url", "no replication connection can be made"+polls+": %v", err)
	}
}
