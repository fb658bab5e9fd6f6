package adopted

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/silencetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	mystore "github.com/postrider/postrider/store/mysql"
)

// A relay that freezes in a transaction has locks on their table: its successor could not
// mark those rows, and the application would queue behind the next ALTER TABLE.
func TestTransactions_OfAFrozenRelayAreEndedByTheServer(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	for theirs, want := range map[string]string{"0": "2min", "90s": "90s"} {
		d.exec(t, "ALTER ROLE "+d.role+" SET idle_in_transaction_session_timeout = '"+theirs+"'")
		s := d.store(t, Config{Table: "events", Mapping: plainMapping})
		var got []string
		show := func(tx *sql.Tx) error {
			var limit string
			err := tx.QueryRowContext(t.Context(), "SHOW idle_in_transaction_session_timeout").Scan(&limit)
			got = append(got, limit)
			return err
		}
		err := errors.Join(s.pool.Read(t.Context(), show), s.pool.Write(t.Context(), show), s.pool.Query(t.Context(), func(db sqldialect.Querier) error { return show(db.(*sql.Tx)) }))
		if err != nil || !slices.Equal(got, []string{want, want, want}) {
			t.Errorf("the role has %s: limits %q, want %s: %v", theirs, got, want, err)
		}
	}
}

// MariaDB reads a short table from end to end for a DELETE that names ids, and waits
// there for a row that a writer has not committed yet.
func TestSettle_WaitsForNoOpenWriter(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	remove := Sent{As: SentDelete}
	for name, c := range map[string]struct {
		typ, id string
		sent    Sent
	}{
		"marked": {"int", "n", Sent{Column: "sent_at"}},
		"ints":   {"int", "n", remove},
		"texts":  {"varchar(40)", "UUID()", remove},
		"bytes":  {"binary(16)", "UNHEX(REPLACE(UUID(), '-', ''))", remove},
		"uuids":  {"uuid", "UUID()", remove},
	} {
		table := d.table(name)
		d.create(t, name, `CREATE TABLE %s (id `+c.typ+` NOT NULL, payload text, sent_at datetime, UNIQUE INDEX `+"`the ids`"+` (id), INDEX (sent_at, id))`, "SELECT, UPDATE, DELETE")
		insert := `INSERT INTO ` + table + ` (id, payload) SELECT ` + c.id + `, n FROM (SELECT seq AS n FROM `
		d.exec(t, insert+`seq_1_to_3) s`)
		s := d.open(t, Config{Table: name, Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: c.sent}})
		writer, err := d.BeginTx(t.Context(), nil)
		must(t, err)
		if _, err := writer.ExecContext(t.Context(), insert+`seq_4_to_4) s`); err != nil {
			t.Fatal(err)
		}
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		// The writer commits when this is over: the server ends a wait for it with an error.
		out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)})
		if len(rows) != 3 || err != nil || out.Missed != 0 {
			t.Errorf("%s: %d rows, %+v, %v", name, len(rows), out, err)
		}
		if err := writer.Commit(); err != nil {
			t.Error(err)
		}
		if left := payloads(fetch(t, s, storeapi.FetchQuery{}).Rows); len(left) != 1 || left[0] != "4" {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}

// With one session for all, whoever asked for a second within a transaction would hang.
func TestS37_ABacklogIsReadThroughOneSessionOfAPoolerAndLeavesNoSetting(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	d := postgresOn(t, pg).schema(t)
	d.url = testenv.PgBouncer(t, pg, testenv.PgBouncerConfig{PoolSize: 1}).URL(d.url)
	d.connect = func(t testing.TB) *sql.DB { return openPostgres(t, d.url) }
	s := d.open(t, backlog(t, d, 200, false))
	var all sync.WaitGroup
	for range 2 * pool.Size {
		all.Go(func() {
			if f, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 100}); err != nil || len(f.Rows) != 100 || !f.More {
				t.Errorf("fetched %d rows, more %t: %v", len(f.Rows), f.More, err)
			}
			if r, err := s.Report(t.Context()); err != nil || r.PendingEvents != 200 {
				t.Errorf("reported %d rows: %v", r.PendingEvents, err)
			}
		})
	}
	all.Wait()
	const changed = `SELECT count(*) FROM pg_settings WHERE setting <> reset_val
		AND name IN ('jit', 'enable_sort', 'idle_in_transaction_session_timeout')`
	var n int
	if err := s.pool.DB.QueryRowContext(t.Context(), changed).Scan(&n); err != nil || n != 0 {
		t.Errorf("%d settings stay in the session: %v", n, err)
	}
}

func TestSilence_Postgres(t *testing.T) {
	t.Parallel()
	d := newPostgres(t)
	silencetest.Run(t, func(t *testing.T) silencetest.Outbox {
		connect := func(t testing.TB, url string) *sql.DB { return openPostgres(t, url) }
		return silentOutbox(t, d.schema(t), connect, "DO $$ BEGIN LOCK %s, {{relay}}, {{lane}}; END $$")
	})
}

func TestSilence_MariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	silencetest.Run(t, func(t *testing.T) silencetest.Outbox {
		connect := func(t testing.TB, url string) *sql.DB { return openMySQL(t, url, false) }
		return silentOutbox(t, newMariaDB(t), connect, "LOCK TABLES %s WRITE, {{relay}} WRITE, {{lane}} WRITE; UNLOCK TABLES")
	})
}

func silentOutbox(t *testing.T, d *database, connect func(testing.TB, string) *sql.DB, lock string) silencetest.Outbox {
	d.create(t, "events", plain, "SELECT, UPDATE")
	return silencetest.Outbox{
		URL: d.url, Admin: d.DB,
		Insert: fmt.Sprintf("INSERT INTO %[1]s (id, subject, payload) SELECT count(*) + 1, 'k', 'p' FROM %[1]s", d.table("events")),
		Lock:   fmt.Sprintf(d.names.Expand(d.dialect, lock), d.table("events")),
		Open: func(t *testing.T, url string, publishTimeout time.Duration) silencetest.Store {
			proxied := *d
			proxied.url, proxied.connect = url, func(t testing.TB) *sql.DB { return connect(t, url) }
			return proxied.open(t, Config{Table: "events", Mapping: plainMapping, PublishTimeout: publishTimeout})
		},
	}
}

// The server is the test's own: a slot waits for the open transactions of all databases.
func TestTail_AnInsertIntoAPartitionRings(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := postgresOn(t, testenv.StartPostgres(t, testenv.PGConfig{})).schema(t)
	d.create(t, "events", "CREATE TABLE %s (id int, payload text, at timestamp, UNIQUE (id, at)) PARTITION BY RANGE (at)", "SELECT, UPDATE, DELETE")
	d.exec(t, "ALTER ROLE "+d.quote(d.role)+" REPLICATION")
	d.exec(t, d.names.Publication("events").CreateSQL())
	s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	rung := false
	err := s.Tail(ctx, storeapi.Tail{
		Bytes: 1, Timeout: patience, Waiting: func(error) {}, Ring: func() { rung = true; cancel() },
		Started: func(stream storeapi.Stream) {
			if stream != nil {
				t.Error("a stream of rows that no mapping was applied to")
			}
			d.exec(t, "CREATE TABLE "+d.table("rest")+" PARTITION OF "+d.table("events")+" DEFAULT")
			d.exec(t, "INSERT INTO "+d.table("rest")+" VALUES (1, 'p', '2020-01-01')")
		},
	})
	if !rung {
		t.Fatal(err)
	}
	// The table has no replica identity, and its rows can still be deleted.
	if n, err := passes[spec.ClaimLanes](t, s); n != 1 || err != nil {
		t.Errorf("%d sent, %v", n, err)
	}
}

func TestTail_AnInsertRingsInMariaDB(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", "CREATE TABLE %s (id int PRIMARY KEY, payload text, at datetime)", "SELECT, UPDATE, DELETE")
	d.exec(t, mystore.TailGrant(d.role))
	s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	rung := false
	err := s.Tail(ctx, storeapi.Tail{
		Bytes: 1, Timeout: patience, Waiting: func(why error) { t.Error(why) }, Ring: func() { rung = true; cancel() },
		Started: func(storeapi.Stream) { d.exec(t, "INSERT INTO "+d.table("events")+" VALUES (1, 'p', '2020-01-01')") },
	})
	if !rung {
		t.Fatal(err)
	}
}

// The query is given ids of the type that the team's table has.
func TestResolve(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ postgres, sqlite string }{
		"integers": {"id bigserial PRIMARY KEY", "id INTEGER PRIMARY KEY AUTOINCREMENT"},
		"uuids":    {"id uuid PRIMARY KEY DEFAULT gen_random_uuid()", "id TEXT PRIMARY KEY DEFAULT (lower(hex(randomblob(16))))"},
	} {
		t.Run(name+", PostgreSQL", func(t *testing.T) {
			t.Parallel()
			testResolve(t, migratedPostgres(t), c.postgres, "= ANY($1)")
		})
		t.Run(name+", SQLite", func(t *testing.T) {
			t.Parallel()
			testResolve(t, newSQLite(t), c.sqlite, "IN (SELECT value FROM json_each(?))")
		})
	}
}

func testResolve(t *testing.T, d *database, id, asked string) {
	d.create(t, "theirs", "CREATE TABLE %s ("+id+", name text, sent_at text)", "SELECT, UPDATE")
	d.exec(t, "INSERT INTO "+d.table("theirs")+" (name) VALUES ('a'), ('b'), ('c')")
	s := d.open(t, Config{Table: "theirs", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "name", Sent: Sent{Column: "sent_at", As: SentTime}}})
	f, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10})
	if err != nil || len(f.Rows) != 3 {
		t.Fatalf("fetched %d rows, %v", len(f.Rows), err)
	}
	want := map[storeapi.RowID]string{}
	var ids []storeapi.RowID
	for _, r := range f.Rows[:2] {
		ids, want[r.ID] = append(ids, r.ID), "resolved "+string(r.Payload)
	}
	server, err := s.Resolve(t.Context(), "SELECT id, 'resolved ' || name FROM theirs WHERE id "+asked, ids, func(id storeapi.RowID, payload []byte) error {
		if want[id] != string(payload) {
			t.Errorf("payload %q, want %q", payload, want[id])
		}
		delete(want, id)
		return nil
	})
	if err != nil || len(want) > 0 || server != f.Server {
		t.Errorf("not answered: %v, server %q, %v", want, server, err)
	}
}
