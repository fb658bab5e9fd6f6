package postgres

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestDoorbell_RingsAfterItsSchemaIsRenamed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `ALTER SCHEMA {{schema}} RENAME TO "New name"`)
	s.names.Schema, s.SQL.Names.Schema = "New name", "New name"
	store, heard := s.open(t), s.ear(t)
	eventually(t, "the bell rings", func() bool {
		must(t, store.Arm(t.Context()))
		s.pg.Exec(t, s.writer, `INSERT INTO "New name".outbox (topic) VALUES ('t')`)
		return heard.mark() > 0
	})
}

// The function names its sequence by the old schema, which may since belong to another outbox.
func TestDoorbell_IgnoresASequenceUnderItsOldName(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `ALTER SCHEMA {{schema}} RENAME TO "New name"; CREATE SCHEMA {{schema}}; CREATE SEQUENCE {{bell}}`)
	s.names.Schema, s.SQL.Names.Schema = "New name", "New name"
	store, heard := s.open(t), s.ear(t)
	eventually(t, "the bell rings", func() bool {
		must(t, store.Arm(t.Context()))
		s.pg.Exec(t, s.writer, `INSERT INTO "New name".outbox (topic) VALUES ('t')`)
		return heard.mark() > 0
	})
}

// The function runs as its owner, so it must use nothing that the writer's search_path finds.
// Each stand-in here raises an error, which would silence the bell.
func TestDoorbell_UsesNothingOfTheWritersSearchPath(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `DROP TRIGGER {{name:outbox_check}} ON {{outbox}}; CREATE SCHEMA theirs; GRANT USAGE ON SCHEMA theirs TO PUBLIC`)
	const fails = ` RETURNS bool LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END'`
	for _, function := range []string{
		"parse_ident(text)", "pg_sequence_last_value(regclass)", "to_regclass(text)", "quote_ident(text)",
		"date_part(text, timestamptz)", "clock_timestamp()", "pg_notify(text, text)", "concat(text, oid)",
	} {
		s.Exec(t, "CREATE FUNCTION theirs."+function+fails)
	}
	for _, o := range [][3]string{
		{"=", "name", "name"},
		{"||", "text", "text"},
		{">", "int8", "int4"},
		{"-", "int8", "float8"},
		{"*", "float8", "int4"},
		{">=", "float8", "int4"},
		{"<=", "float8", "int4"},
	} {
		s.Exec(t, fmt.Sprintf(`CREATE OR REPLACE FUNCTION theirs.fails(%[2]s, %[3]s) %[4]s;
			CREATE OPERATOR theirs.%[1]s (LEFTARG = %[2]s, RIGHTARG = %[3]s, FUNCTION = theirs.fails)`, o[0], o[1], o[2], fails))
	}
	for _, name := range []string{"int8", "float8", "name", "regclass"} {
		s.Exec(t, "CREATE DOMAIN theirs."+name+" AS bool CHECK (false)")
	}
	rings := func() {
		store, heard := s.open(t), s.ear(t)
		eventually(t, "the bell rings in "+s.names.Schema, func() bool {
			must(t, store.Arm(t.Context()))
			s.pg.Exec(t, s.writer, s.names.Expand(outbox.Postgres, `SET search_path = theirs, pg_catalog; INSERT INTO {{outbox}} (topic) VALUES ('t')`))
			return heard.mark() > 0
		})
	}
	rings()
	s.Exec(t, `ALTER SCHEMA {{schema}} RENAME TO renamed`)
	s.names.Schema, s.SQL.Names.Schema = "renamed", "renamed"
	rings()
}

func TestDoorbell_FailsNoWriterWhenItsSequenceIsOutOfReach(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	formerOwner := identifier(s.monitorRole)
	for _, change := range []string{
		`ALTER FUNCTION {{outbox_commit_order}}() OWNER TO ` + formerOwner,
		`REVOKE USAGE ON SCHEMA {{schema}} FROM ` + formerOwner,
		`ALTER FUNCTION {{outbox_commit_order}}() OWNER TO CURRENT_USER; DROP SEQUENCE {{bell}}`,
	} {
		s.Exec(t, change)
		if err := run(t, s.writer, s.names.Expand(outbox.Postgres, `INSERT INTO {{outbox}} (topic) VALUES ('t')`)); err != nil {
			t.Errorf("%s: %v", change, err)
		}
	}
}

func TestFetch_GoesOnOrNamesAColumnWhoseTypeChanged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	// The first call may meet a prepared statement from before the change.
	fetchAgain := func() error {
		_, _ = fetchAll(t.Context(), store)
		_, err := fetchAll(t.Context(), store)
		return err
	}
	s.insert(t, 1)
	for _, c := range [][3]string{
		{"headers", "json", "jsonb"},
		{"attempts", "bigint", "integer"},
		{"payload", "jsonb USING '{}'", "bytea USING '{}'"},
	} {
		must(t, fetchAgain())
		s.Exec(t, "ALTER TABLE {{outbox}} ALTER "+c[0]+" TYPE "+c[1])
		if err := fetchAgain(); err == nil || !strings.Contains(err.Error(), "column "+c[0]) || !strings.Contains(errclass.HintOf(err), "restore") {
			t.Errorf("%s as %s: %v", c[0], c[1], err)
		}
		s.Exec(t, "ALTER TABLE {{outbox}} ALTER "+c[0]+" TYPE "+c[2])
	}
	must(t, fetchAgain())
	s.Exec(t, "ALTER TABLE {{outbox}} ALTER type TYPE varchar(255)")
	must(t, fetchAgain())
	s.deliverAll(t, store, 1)
	s.open(t) // a relay also starts on such a table
}

func TestListen_NoticesASilentConnection(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	proxy := testenv.Proxy(t, s.pg.Addr())
	store := s.store(t, func(c *Config) {
		c.DirectURL, c.StatementTimeout, c.ConnectTimeout = proxy.URL(t, s.relay), 3*time.Second, 2*time.Second
	})
	eventually(t, "open", func() bool { _, err := store.Open(t.Context()); return err == nil })
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var err error
	for muted := false; !muted && ctx.Err() == nil; { // a slow machine may miss the probe
		err = store.Listen(ctx, func() { muted = true; proxy.Mute(func([]byte) bool { return false }) })
	}
	if ctx.Err() != nil || !isTimeout(err) {
		t.Errorf("Listen ended with %v (context: %v)", err, ctx.Err())
	}
	proxy.Cut() // pgx waits for the muted connection to end
}

func TestKeep_TakesNoExclusiveLockWhereThereIsAStandby(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{})
	s := newSetup(t, option{in: newDatabase(t, databaseOption{pg: pg}), change: func(c *Config) { c.Retention = time.Hour }})
	const expired = keepBatch + 10
	s.Exec(t, `INSERT INTO {{delivered}} (slot, delivered_at, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
		SELECT 3, clock_timestamp() - CASE WHEN g = 0 THEN interval '0' ELSE interval '2 hours' END, g, gen_random_uuid(), 0, 't', '', '', now(), now(), 0
		FROM generate_series(0, $1::int) g`, expired)
	pg.Standby(t)
	eventually(t, "the standby is connected", func() bool { return s.Count(t, `SELECT count(*) FROM pg_stat_replication`) > 0 })
	// A standby replays only exclusive locks, and this reader lets none be taken.
	reader, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer reader.Rollback()
	if _, err := reader.Exec(s.names.Expand(outbox.Postgres, `LOCK TABLE {{delivered}} IN ACCESS SHARE MODE`)); err != nil {
		t.Fatal(err)
	}
	store := s.open(t)
	var removed int64
	for calls, more := 0, true; more; calls++ {
		kept, err := store.Keep(t.Context())
		if err != nil || len(kept.Findings) > 0 || calls == 0 && !kept.More {
			t.Fatalf("call %d: %+v, %v", calls, kept, err)
		}
		removed, more = removed+kept.Removed, kept.More
	}
	if left := s.Count(t, `SELECT count(*) FROM {{delivered}}`); removed != expired || left != 1 {
		t.Errorf("removed %d of %d, left %d of 1", removed, expired, left)
	}
	if n := s.Count(t, `SELECT count(*) FROM pg_class WHERE relname LIKE 'outbox\_delivered\__' AND 'vacuum_truncate=off' = ANY (reloptions)`); n != 8 {
		t.Errorf("vacuum may take an exclusive lock on %d parts", 8-n)
	}
}
