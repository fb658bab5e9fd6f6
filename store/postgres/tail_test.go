package postgres

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// tailed makes an outbox that can be tailed. It has no doorbell, which would wake a relay in
// the place of the log.
func (d *database) tailed(t *testing.T) *setup {
	s := newSetup(t, option{in: d, doorbell: outbox.DoorbellOff})
	d.pg.Exec(t, d.admin, s.names.Publication("").CreateSQL())
	return s
}

// tailing is a Tail that runs.
type tailing struct {
	storeapi.Stream
	rings atomic.Int64
	ended chan struct{}
	err   error // once it has ended
}

// startTail returns when a Tail has started or ended.
func startTail(t *testing.T, store storeapi.Tailer, timeout time.Duration) *tailing {
	x, started := &tailing{ended: make(chan struct{})}, make(chan struct{})
	go func() {
		defer close(x.ended)
		x.err = store.Tail(t.Context(), storeapi.Tail{
			Bytes: 1 << 20, Timeout: timeout, Waiting: func(error) {}, Ring: func() { x.rings.Add(1) },
			Started: func(s storeapi.Stream) { x.Stream = s; close(started) },
		})
	}()
	t.Cleanup(func() { <-x.ended })
	select {
	case <-started:
	case <-x.ended:
	}
	return x
}

// whole starts a stream and closes its first gap.
func whole(t *testing.T, store storeapi.Tailer) *tailing {
	t.Helper()
	x := startTail(t, store, storetest.Patience)
	if x.Stream == nil {
		t.Fatal(x.err)
	}
	if r := x.next(t); !r.Gap || r.Waiting {
		t.Fatalf("a new stream: %+v", r)
	}
	return x
}

func (x *tailing) next(t *testing.T) storeapi.Tailed {
	t.Helper()
	r, err := x.Next(t.Context(), storeapi.StreamQuery{Rows: 1000, Bytes: 1 << 20})
	must(t, err)
	return r
}

func (x *tailing) rung(t *testing.T, times int64) {
	t.Helper()
	eventually(t, "rings", func() bool { return x.rings.Load() >= times })
}

// failed waits for the end, and checks its kind.
func (x *tailing) failed(t *testing.T, kind string) {
	t.Helper()
	select {
	case <-x.ended:
	case <-time.After(storetest.Patience):
		t.Fatalf("still tailing, want %s", kind)
	}
	if got := errclass.TroubleOf(x.err); got != kind {
		t.Fatalf("%s: %v, want %s", got, x.err, kind)
	}
}

// The cases run one after the other on a server of their own: a slot waits for the open
// transactions of all databases.
func TestTail(t *testing.T) {
	t.Parallel()
	for _, version := range testenv.PGVersions() {
		pg := testenv.StartPostgres(t, testenv.PGConfig{Version: version, Settings: map[string]string{"max_replication_slots": "10", "max_prepared_transactions": "1", "autovacuum": "off"}})
		d := newDatabase(t, databaseOption{pg: pg, roles: "ALTER ROLE %s REPLICATION"})
		for name, test := range map[string]func(*testing.T, *setup){
			"S118 stream and fetch make the same events":    tailMakesTheSameEvents,
			"rows come in commit order, within the bounds":  tailKeepsCommitOrder,
			"a renumbered event is sent once, in its place": tailFollowsARenumbering,
			"the table decides what is sent":                tailAsksTheTable,
			"rows and waits keep to the limits":             tailKeepsToLimits,
			"a row that the table has otherwise is a gap":   tailLeavesChangedRows,
			"savepoints and prepared transactions":          tailFollowsTransactions,
			"a promoted row is in the stream":               tailBringsPromotions,
			"copies are in the stream, with their record":   tailBringsCopies,
			"S64 a transaction that does not fit is a gap":  tailOverflows,
			"S62 the log is confirmed though nobody reads":  tailConfirms,
			"a table that is swapped in is a gap":           tailNoticesASwap,
			"each obstacle is named":                        tailNamesObstacles,
			"a silent server is given up":                   tailLeavesASilentServer,
			"S63 a lost slot loses and repeats nothing":     tailLosesItsSlot,
			"the notes of many schemas ring, and then rest": tailRingsForSchemas,
		} {
			t.Run(fmt.Sprint(version, " ", name), func(t *testing.T) {
				s := d.tailed(t)
				eventually(t, "no slot is left", func() bool { return s.Count(t, `SELECT count(*) FROM pg_replication_slots`) == 0 })
				test(t, s)
			})
		}
	}
}

func tailMakesTheSameEvents(t *testing.T, s *setup) {
	store := s.open(t)
	x := whole(t, store)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, payload) VALUES ('t', NULL), ('t', ''), ('t', '\x00ff5c00')`)
	s.Exec(t, `ALTER TABLE {{outbox}} ADD place point DEFAULT '(1,2)'`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, type, schema_version, subject_version, content_type, headers, available_at, payload)
		SELECT 't', 'schlüssel', 'ty', 3, 4, 'a/b', '{"a": "ü", "n": "1"}', '2001-01-01', string_agg(sha256(int4send(i)), '') FROM generate_series(1, 5000) i`)
	x.rung(t, 2)
	fetched, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10})
	if got := x.next(t).Rows; err != nil || len(got) != 4 || !reflect.DeepEqual(got, fetched.Rows) {
		t.Errorf("%d rows from the stream differ from the %d of a fetch: %v", len(got), len(fetched.Rows), err)
	}
}

func tailKeepsCommitOrder(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	late, undone := s.Begin(t), s.Begin(t)
	late.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t"}, Payload: []byte("late")})
	undone.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t"}, Payload: []byte("undone")})
	s.put(t, "a", "b", "c")
	undone.Rollback(t)
	late.Commit(t)
	x.rung(t, 2)
	for _, c := range []struct {
		bytes int64
		want  string
	}{{1, "a true"}, {1 << 20, "b c true"}, {1 << 20, "late false"}} {
		r, err := x.Next(t.Context(), storeapi.StreamQuery{Rows: 2, Bytes: c.bytes})
		got := ""
		for _, row := range r.Rows {
			got += string(row.Payload) + " "
		}
		if got += fmt.Sprint(r.More); err != nil || got != c.want {
			t.Errorf("%q, %v, want %q", got, err, c.want)
		}
	}
}

func tailAsksTheTable(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, payload)
		VALUES ('t', 'a', 'gone'), ('t', 'b', 'held'), ('t', 'b', 'behind'), ('t', 'c', 'tried'), ('t', 'd', 'another')`)
	s.Exec(t, `DELETE FROM {{outbox}} WHERE payload = 'gone'`)
	s.Exec(t, `UPDATE {{outbox}} SET held = 'blocked' WHERE payload = 'held'`)
	s.Exec(t, `UPDATE {{outbox}} SET attempts = 2 WHERE payload = 'tried'`)
	s.Exec(t, `UPDATE {{outbox}} SET event_id = gen_random_uuid() WHERE payload = 'another'`)
	s.Pause(t, storeapi.Control{Kind: "topic", Name: "u"})
	x.rung(t, 1)
	r := x.next(t)
	if len(r.Rows) != 1 || r.Rows[0].Attempts != 2 || len(r.Closed) != 1 || r.Closed[0].ID.Int() != 3 || len(r.Paused) != 1 || r.Waiting {
		t.Errorf("%+v", r)
	}
}

// What a transaction inserts and then updates was never committed as the log has it.
func tailLeavesChangedRows(t *testing.T, s *setup) {
	x := whole(t, s.open(t, func(c *Config) { c.DirectURL = s.relay + "&client_encoding=LATIN1" }))
	for i, change := range []string{
		`UPDATE {{outbox}} SET payload = 'sealed'`,
		`UPDATE {{outbox}} SET payload = NULL`,
		`UPDATE {{outbox}} SET key = 'another'`,
		`UPDATE {{outbox}} SET headers = '{"a": "b"}'`,
		`UPDATE {{outbox}} SET available_at = 'infinity'`,
		`INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'spelled otherwise in LATIN1: ü')`,
	} {
		const insert = `INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', 'secret');`
		s.pg.Exec(t, s.admin, s.names.Expand(outbox.Postgres, insert+change+";"+insert))
		x.rung(t, int64(i+1))
		if r := x.next(t); !r.Gap || len(r.Rows) > 0 {
			t.Errorf("%s: gap %v, %d rows", change, r.Gap, len(r.Rows))
		}
		if x.next(t).Gap {
			t.Errorf("%s: the gap stays", change)
		}
	}
}

func tailFollowsTransactions(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	s.pg.Exec(t, s.admin, s.names.Expand(outbox.Postgres, `BEGIN;
		SAVEPOINT a; INSERT INTO {{outbox}} (topic) VALUES ('undone'); ROLLBACK TO a;
		SAVEPOINT b; INSERT INTO {{outbox}} (topic) VALUES ('prepared'); RELEASE b;
		PREPARE TRANSACTION 'tailed'`))
	expect := func(rings int64, topic string) {
		x.rung(t, rings)
		if r := x.next(t); len(r.Rows) != 1 || r.Rows[0].Topic != topic || r.Waiting {
			t.Errorf("%+v, want %s", r, topic)
		}
	}
	s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('between')`)
	expect(1, "between")
	s.pg.Exec(t, s.admin, `COMMIT PREPARED 'tailed'`)
	expect(2, "prepared")
}

func tailBringsPromotions(t *testing.T, s *setup) {
	store := s.open(t)
	x := whole(t, store)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, payload, queued_at, available_at) VALUES ('t', 'due', '2001-01-01', '2002-01-01')`)
	x.rung(t, 1)
	if r := x.next(t); len(r.Rows) != 0 || r.Next <= 0 {
		t.Fatalf("scheduled: %+v", r)
	}
	if n, err := store.Promote(t.Context(), 10); n.Rows != 1 {
		t.Fatal(n.Rows, err)
	}
	x.rung(t, 2)
	if r := x.next(t); len(r.Rows) != 1 {
		t.Errorf("promoted: %+v", r)
	}
}

func tailOverflows(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	s.Exec(t, `INSERT INTO {{outbox}} (topic, payload) SELECT 't', repeat('x', 100000)::bytea FROM generate_series(1, 30)`)
	x.rung(t, 2) // when it is full, and at the commit
	if r := x.next(t); !r.Gap || len(r.Rows) > 0 {
		t.Fatalf("gap %v, %d rows", r.Gap, len(r.Rows))
	}
	s.put(t, "next")
	x.rung(t, 3)
	if r := x.next(t); r.Gap || len(r.Rows) != 1 {
		t.Errorf("behind it: gap %v, %d rows", r.Gap, len(r.Rows))
	}
	s.Exec(t, `INSERT INTO {{outbox}} (topic, payload) VALUES ('t', repeat('x', $1::int)::bytea)`, largestMessage)
	x.failed(t, "connection")
}

func tailConfirms(t *testing.T, s *setup) {
	startTail(t, s.open(t), 20*time.Second).next(t) // the slot advances with each check
	s.put(t, "never taken")
	s.Exec(t, `CREATE TABLE {{schema}}.neighbour AS SELECT generate_series(1, 1000)`)
	end := s.pg.Query(t, s.admin, `SELECT pg_current_wal_flush_lsn()`)[0]
	eventually(t, "confirmed", func() bool {
		return s.Count(t, `SELECT count(*) FROM pg_replication_slots WHERE temporary AND confirmed_flush_lsn >= $1::text::pg_lsn`, end) == 1
	})
}

func tailNamesObstacles(t *testing.T, s *setup) {
	refused := func(kind, direct string) {
		t.Helper()
		x := startTail(t, s.open(t, func(c *Config) { c.DirectURL = direct }), storetest.Patience)
		if x.failed(t, kind); errclass.HintOf(x.err) == "" {
			t.Errorf("no hint: %v", x.err)
		}
	}
	s.Exec(t, `SELECT pg_create_physical_replication_slot('taken_' || i) FROM generate_series(1, 10) i`)
	refused("max_replication_slots", s.relay)
	s.Exec(t, `SELECT pg_drop_replication_slot('taken_' || i) FROM generate_series(1, 10) i`)
	refused("replication right", testenv.As(t, s.admin, s.monitorRole))
	refused("direct_url", s.pg.Admin()) // another database

	// A publication that has lost its table ends no stream by itself.
	p := s.names.Publication("")
	s.Exec(t, "ALTER PUBLICATION "+p.Name+" DROP TABLE {{outbox}}")
	ctx, cancel := context.WithTimeout(t.Context(), storetest.Patience)
	defer cancel()
	if err := (tailCheck{db: s.open(t).db, publication: p, progress: new(logProgress)}).repeat(ctx, time.Millisecond); errclass.TroubleOf(err) != "publication" {
		t.Errorf("the repeated check: %v", err)
	}
	s.Exec(t, p.DropSQL())
	refused("publication", s.relay)
	s.pg.Exec(t, s.admin, p.CreateSQL())
	x := whole(t, s.open(t))
	s.put(t, "after the publication came")
	x.rung(t, 1)
}

func tailLeavesASilentServer(t *testing.T, s *setup) {
	proxy := testenv.Proxy(t, s.pg.Addr())
	x := startTail(t, s.open(t, func(c *Config) { c.DirectURL = proxy.URL(t, s.relay) }), time.Second)
	proxy.Pause()
	x.failed(t, "connection")
	eventually(t, "the server gives it up too", func() bool { return s.Count(t, `SELECT count(*) FROM pg_replication_slots`) == 0 })
}

// served is a relay that tails. It never sweeps, which would make good what the stream misses.
type served struct {
	*relay.Relay
	broker *memory.Broker
}

func serveTail(t *testing.T, store storeapi.Store) served {
	broker := memory.NewBroker(memory.ServerConfig{})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: store, Read: spec.ReadTail, SweepInterval: time.Hour}},
		Brokers:   map[string]driver.Broker{"default": broker}, Routes: []spec.Route{{}},
		Lease: time.Hour, PublishTimeout: storetest.Patience, Memory: 1 << 20,
	})
	must(t, err)
	keepRunning(t, r)
	return served{r, broker}
}

func (r served) status(t *testing.T) spec.DatabaseStatus { return r.Status(t.Context()).Databases[0] }

// streams returns when an event has come by the stream.
func (r served) streams(t *testing.T, s *setup) {
	t.Helper()
	before := r.status(t).Counts.Tailed
	eventually(t, "an event from the stream", func() bool {
		s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('probe')`)
		return r.status(t).Counts.Tailed > before
	})
}

// sent lists the payloads of key k, without their padding.
func (r served) sent() (out []string) {
	for _, e := range r.broker.Log() {
		if e.Key == "k" {
			out = append(out, strings.TrimSpace(string(e.Payload)))
		}
	}
	return out
}

func (r served) expect(t *testing.T, want ...string) {
	t.Helper()
	eventually(t, "the last event", func() bool { return slices.Contains(r.sent(), want[len(want)-1]) })
	if got := r.sent(); !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func tailFollowsARenumbering(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	const insert = `INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', $1)`
	overtaken, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer overtaken.Rollback()
	_, err = overtaken.Exec(s.names.Expand(outbox.Postgres, insert), "second")
	must(t, err)
	s.Exec(t, insert, "first")
	must(t, overtaken.Commit())
	s.Exec(t, insert, "third")
	x.rung(t, 3)
	rows := x.next(t).Rows
	slices.SortFunc(rows, func(a, b storeapi.Row) int { return int(a.ID.Int() - b.ID.Int()) })
	var got []string
	for _, row := range rows {
		got = append(got, string(row.Payload))
	}
	if want := []string{"first", "second", "third"}; !slices.Equal(got, want) {
		t.Errorf("the stream has %q, want %q", got, want)
	}
}

func tailLosesItsSlot(t *testing.T, s *setup) {
	want := []string{"before the relay"}
	s.put(t, want...)
	r := serveTail(t, s.store(t))
	for i := range 90 {
		switch i % 30 {
		case 0:
			r.streams(t, s)
		case 15:
			s.pg.TerminateWalsenders(t, s.admin)
		}
		want = append(want, fmt.Sprint(i))
		s.Exec(t, `INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', $1)`, fmt.Append(nil, i))
	}
	r.expect(t, want...)
}

func tailRingsForSchemas(t *testing.T, s *setup) {
	e := newEstate(t, s.database)
	s.pg.Exec(t, s.admin, HubPublication(e.hub.names).CreateSQL())
	store := e.open(t)
	x := startTail(t, store, storetest.Patience)
	e.tenant(t, "newer than the stream").put(t, "a")
	x.rung(t, 1)
	deliver(t, store, await(t, store, "a"))
	e.rest(t, store)
}

func TestCountsAsStandby(t *testing.T) {
	for names, want := range map[string]bool{
		"": false, "a, b": false, "ANY 1 (postrider_2)": false,
		"*": true, "FIRST 2 (a, *)": true, `ANY 1 (a,"PostRider")`: true,
	} {
		if countsAsStandby(names, "postrider") != want {
			t.Errorf("%q: want %v", names, want)
		}
	}
}

func TestSnapshot_SeesAcrossAWraparound(t *testing.T) {
	s, err := parseSnapshot("4294967294:4294967301:4294967294,4294967299")
	for xid, want := range map[uint32]bool{math.MaxUint32 - 2: true, math.MaxUint32 - 1: false, math.MaxUint32: true, 3: false, 4: true, 5: false, 6: false} {
		if err != nil || s.sees(xid) != want {
			t.Errorf("xid %d: want %v, %v", xid, want, err)
		}
	}
}
