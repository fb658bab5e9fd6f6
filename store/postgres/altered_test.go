package postgres

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func TestDoorbell_RingsAfterItsSchemaIsRenamed(t *testing.T) {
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

func TestDoorbell_FailsNoWriterWhenItsSequenceIsOutOfReach(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	formerOwner := identifier(s.monitorRole)
	for _, change := range []string{
		`ALTER FUNCTION {{ring}}() OWNER TO ` + formerOwner,
		`REVOKE USAGE ON SCHEMA {{schema}} FROM ` + formerOwner,
		`ALTER FUNCTION {{ring}}() OWNER TO CURRENT_USER; DROP SEQUENCE {{bell}}`,
	} {
		s.Exec(t, change)
		if err := run(t, s.writer, s.names.Expand(outbox.Postgres, `INSERT INTO {{outbox}} (topic) VALUES ('t')`)); err != nil {
			t.Errorf("%s: %v", change, err)
		}
	}
}

func TestFetch_GoesOnOrNamesAColumnWhoseTypeChanged(t *testing.T) {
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
		if err := fetchAgain(); err == nil || !strings.Contains(err.Error(), "column "+c[0]) || !strings.Contains(relay.HintOf(err), "restore") {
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
