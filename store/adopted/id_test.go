package adopted

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/xslices"
)

func identities(rows []storeapi.Row) []string {
	return xslices.Map(rows, func(r storeapi.Row) string {
		if r.Identity == "" {
			return r.EventID.String()
		}
		return r.Identity
	})
}

func listed(events []operate.Event) []string {
	return slices.Sorted(slices.Values(xslices.Map(events, func(e operate.Event) string { return e.Identity })))
}

// lifeOfIDs takes rows through all that names them by id: lanes, skipping, holding, dead
// letters, lists and replays. The table has one key and want, in order, as its identities.
func lifeOfIDs(t *testing.T, d *database, m Mapping, want []string) {
	t.Helper()
	open := func() *Store { return d.open(t, Config{Table: "events", Mapping: m}) } // each knows no id yet
	same := func(what string, got, want []string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s, %s: got %q, want %q", m.Sent.As, what, got, want)
		}
	}
	sorted := func(ids []string) []string { return slices.Sorted(slices.Values(ids)) }
	s := open()
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	if same("fetched", identities(rows), want); len(rows) != len(want) {
		t.FailNow()
	}
	same("not in flight", identities(fetch(t, s, storeapi.FetchQuery{Skip: xslices.Map(rows[1:], func(r storeapi.Row) storeapi.RowID { return r.ID })}).Rows), want[:1])
	same("listed", listed(list(t, open(), operate.Pending)), sorted(want))
	if keyless := m; d.dialect != outbox.SQLite {
		keyless.Key = ""
		other := d.open(t, Config{Table: "events", Mapping: keyless})
		for _, r := range rows {
			var lane driver.Lanes
			lane.Add(storeapi.LaneOf("", r.EventID))
			if !slices.ContainsFunc(fetch(t, other, storeapi.FetchQuery{Lanes: &lane}).Rows, func(got storeapi.Row) bool { return got.ID == r.ID }) {
				t.Errorf("row %s is not in its lane", r.Identity)
			}
		}
	}

	settle(t, s, storeapi.Settlement{Marks: xslices.Map(rows, func(r storeapi.Row) storeapi.Mark {
		return storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1}
	})})
	s = open()
	held, err := s.ReadKeys(t.Context(), []storeapi.Key{rows[0].Key}, 100)
	must(t, err)
	rows = held[0].Rows
	if same("held", identities(rows), want); len(rows) != len(want) {
		t.FailNow()
	}
	settle(t, s, storeapi.Settlement{Dead: slices.Concat(die(rows[0]).Dead, die(rows[1]).Dead), Delivered: refs(rows[2:])})
	same("left", identities(fetch(t, s, storeapi.FetchQuery{}).Rows), nil)
	same("dead", listed(list(t, open(), operate.Dead)), sorted(want[:2]))
	same("delivered", listed(list(t, open(), operate.Delivered)), sorted(want[2:]))

	for i, id := range want {
		action := operate.Replay
		if i < 2 {
			action = operate.RetryDead
		}
		expect(t, fmt.Sprint(action, " ", id), act(t, open(), action, id), "1")
	}
	rows = deliver(t, s)
	same("sent again", identities(rows), want)
	for _, r := range rows {
		if r.Generation == 0 || len(r.Headers) > 0 {
			t.Errorf("%s: generation %d, headers %v", r.Identity, r.Generation, r.Headers)
		}
	}
	same("left at last", identities(fetch(t, s, storeapi.FetchQuery{}).Rows), nil)
}

// eachMode runs a test for a flag, for deletion, and for a table that is never written.
func eachMode(t *testing.T, d *database, create string, test func(m Mapping)) {
	for _, m := range []Mapping{
		{Sent: Sent{Column: "sent", As: SentFlag}}, {Sent: Sent{As: SentDelete}}, {Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning}},
	} {
		d.exec(t, "DROP TABLE IF EXISTS "+d.table("events"))
		d.create(t, "events", create, m.Rights(false))
		m.Topic, m.Key, m.Payload = "=t", "=k", "payload"
		test(m)
	}
}

func TestIDs_AnyTextArrivesAsWritten(t *testing.T) {
	t.Parallel()
	ids := []string{
		"cm4x00001a9f7e97965d6cf79", `a"b'c\d,{e} ?$1`, "01JFZ8R4Q7X2M5N9P3T6V8W0YB", "007", "NULL", "grüße/😀",
		"000001a292e4d8e8-0242ac1200050000", strings.Repeat("long", 50), "0190c8e2-0000-7000-8000-000000000001",
	}
	everyKindWith(t, "postgres", func(t *testing.T, d *database) {
		charset := map[outbox.Dialect]string{outbox.MySQL: " CHARACTER SET utf8mb4"}[d.dialect]
		eachMode(t, d, `CREATE TABLE %s (id varchar(255)`+charset+` PRIMARY KEY, seq int NOT NULL, payload text, sent int DEFAULT 0)`, func(m Mapping) {
			for i, id := range ids {
				d.exec(t, "INSERT INTO "+d.table("events")+" (id, seq, payload) VALUES ($1, $2, 'p')", id, i+8)
			}
			m.ID, m.OrderBy = "id", "seq"
			lifeOfIDs(t, d, m, ids)
		})
	})
}

func TestIDs_CompositeKeys(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		if d.dialect != outbox.SQLite {
			tier.Full(t)
		}
		eachMode(t, d.withoutOrigin(t), `CREATE TABLE %s (stream varchar(20) NOT NULL, version int NOT NULL, payload text, sent int DEFAULT 0, PRIMARY KEY (stream, version))`, func(m Mapping) {
			d.fill(t, "stream, version, payload", "'a/%2F', 9, 'p'", "'a/%2F', 10, 'p'", "'b', 9, 'p'", "'b', 10, 'p'", "'b', 11, 'p'")
			m.IDOf = []string{"stream", "version"}
			prefix := "shop/" + d.names.Schema + ".events/"
			lifeOfIDs(t, d, m, xslices.Map([]string{"a%2F%252F/9", "a%2F%252F/10", "b/9", "b/10", "b/11"}, func(id string) string { return prefix + id }))
		})
	})
}

func TestIDs_AKeyWithATime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, d := range []*database{migratedPostgres(t).withoutOrigin(t), newMariaDB(t).withoutOrigin(t)} {
		eachMode(t, d, `CREATE TABLE %s (id int, at `+d.timeType()+`, payload text, sent int DEFAULT 0, PRIMARY KEY (id, at))`, func(m Mapping) {
			zone := map[outbox.Dialect]string{outbox.Postgres: "+00"}[d.dialect]
			d.fill(t, "id, at, payload", "2, '2020-01-01 00:00:01"+zone+"', 'p'", "1, '2020-01-01 00:00:02"+zone+"', 'p'", "1, '2020-01-01 00:00:02.5"+zone+"', 'p'")
			m.IDOf, m.CreatedAt = []string{"id", "at"}, "at"
			prefix := "shop/" + d.names.Schema + ".events/"
			lifeOfIDs(t, d, m, []string{prefix + "2/1577836801000000", prefix + "1/1577836802000000", prefix + "1/1577836802500000"})
		})
	}
}

func TestIDs_UUIDsAreNormalisedUnlessTheyAreText(t *testing.T) {
	t.Parallel()
	d := newSQLite(t).withoutOrigin(t)
	d.create(t, "events", `CREATE TABLE %s (n INTEGER PRIMARY KEY, id TEXT UNIQUE, payload TEXT, sent INT)`, "")
	d.fill(t, "id, payload", "'0190C8E2000070008000000000000001', 'p'", "'evt_2', 'p'")
	m := Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}
	got := func() []string {
		return identities(fetch(t, d.open(t, Config{Table: "events", Mapping: m}), storeapi.FetchQuery{}).Rows)
	}
	expect(t, "id", got(), "[0190c8e2-0000-7000-8000-000000000001 evt_2]")
	m.IDAs = IDText
	expect(t, "id as text", got(), "[0190C8E2000070008000000000000001 evt_2]")
	m.ID, m.EventID = "n", "id"
	expect(t, "event_id as text", got(), "[0190C8E2000070008000000000000001 evt_2]")
	m.IDAs = ""
	expect(t, "event_id", got(), "[0190c8e2-0000-7000-8000-000000000001 shop/main.events/2]")
}

func TestSpellings_AnIDInFlightIsNotForgotten(t *testing.T) {
	var s query.IDCache
	inFlight := storeapi.RowID{Hi: 1}
	s.Put(inFlight, query.CachedID{Raw: "slow"})
	for n := range 3 * query.CachedIDs {
		if s.Put(storeapi.IntID(int64(n)), query.CachedID{}); n%10_000 == 0 { // each fetch names the rows in flight
			if sp, _ := s.Get(inFlight); sp.Raw != "slow" {
				t.Fatalf("forgotten after %d other rows", n)
			}
		}
	}
	if _, ok := s.Get(storeapi.IntID(0)); ok {
		t.Error("the first of many settled rows is still remembered")
	}
}

func TestIDs_AColumnOfTheTypeUUID(t *testing.T) {
	t.Parallel()
	ids := []string{"0190c8e2-0000-7000-8000-000000000003", "0190c8e2-0000-7000-8000-000000000001", "0190c8e2-0000-7000-8000-000000000002"}
	eachKind(t, func(t *testing.T, d *database) {
		eachMode(t, d, `CREATE TABLE %s (id uuid PRIMARY KEY, seq int NOT NULL, payload text, sent int DEFAULT 0)`, func(m Mapping) {
			for i, id := range ids {
				d.fill(t, "id, seq, payload", fmt.Sprintf("'%s', %d, 'p'", id, i))
			}
			m.ID, m.OrderBy = "id", "seq"
			lifeOfIDs(t, d, m, ids)
		})
	})
}

func TestIDs_TwoSpellingsOfAUUIDAreTwoRows(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		eachMode(t, d, `CREATE TABLE %s (id varchar(36) PRIMARY KEY, payload text, sent int DEFAULT 0)`, func(m Mapping) {
			d.fill(t, "id, payload", "'0190c8e2-0000-7000-8000-000000000001', 'a'", "'0190c8e2000070008000000000000001', 'b'")
			m.ID = "id"
			s := d.open(t, Config{Table: "events", Mapping: m})
			sent := payloads(slices.Concat(deliver(t, s), deliver(t, s), deliver(t, s)))
			expect(t, string(m.Sent.As), slices.Sorted(slices.Values(sent)), "[a b]")
		})
	})
}

func TestIDs_AnUnsignedIDBeyondTheRangeIsLeftOut(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", `CREATE TABLE %s (id bigint unsigned PRIMARY KEY, payload text, sent int)`, "SELECT, UPDATE")
	d.fill(t, "id, payload", "9223372036854775807, 'last'", "9223372036854775808, 'beyond'")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
	sent, r := payloads(deliver(t, s)), report(t, s)
	expect(t, "sent, pending, left out", fmt.Sprint(sent, r.PendingEvents, r.LeftOutEvents), "[last] 0 1")
}

var compositeMapping = Mapping{ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Sent: Sent{As: SentDelete}}

// The first is what a Go program writes that forgot the time. Those that are no time
// of the calendar cannot name their rows, which are left out.
func TestSettle_NoTimeInACompositeKeyMakesAnEventGoOutForEver(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, d := range []*database{migratedPostgres(t), newMariaDB(t)} {
		typ, none := "timestamp", "'infinity'"
		if d.dialect == outbox.MySQL {
			typ, none = "datetime", "'0000-00-00'"
		}
		d.create(t, "events", "CREATE TABLE %s (id int, payload text, at "+typ+", UNIQUE (id, at))", "SELECT, UPDATE, DELETE")
		s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
		for claim, pass := range passes {
			d.exec(t, "DELETE FROM "+d.table("events"))
			for i, at := range []string{"'0001-01-01'", "'1970-01-21'", "'9999-12-31'", "NULL", none} {
				d.exec(t, fmt.Sprintf("INSERT INTO %s VALUES (%d, 'p', %s)", d.table("events"), i+1, at))
			}
			for _, want := range []int{3, 0} {
				if n, err := pass(t, s); n != want || err != nil {
					t.Errorf("%s, %s: %d sent, want %d, %v", d.dialect, claim, n, want, err)
				}
			}
		}
	}
}

func TestSettle_ADeleteByACompositeKeyWaitsForNoWriter(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", "CREATE TABLE %s (id int, payload text, at datetime(6), n serial, PRIMARY KEY (n), UNIQUE (id, at))", "SELECT, UPDATE, DELETE")
	const insert = "INSERT INTO %s (id, payload, at) VALUES (%d, 'p', '2020-01-01 12:00:00.5')"
	for id := range 20 {
		d.exec(t, fmt.Sprintf(insert, d.table("events"), id+1))
	}
	s := d.open(t, Config{Table: "events", Mapping: compositeMapping})
	commit := d.begin(t, fmt.Sprintf(insert, d.table("events"), 21))
	defer commit()
	if n, err := passes[spec.ClaimLanes](t, s); n != 20 || err != nil {
		t.Errorf("%d sent, %v", n, err)
	}
}
