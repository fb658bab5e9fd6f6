package sqlite

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	driver "modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

// hugeRow is a payload size above what a store writes under a small limit.
const hugeRow = 64<<20 + 1

// cramped is a store whose connections fail on every value or record above 8 MiB, so that
// loading one is an error. The context has the limits that go with it.
func cramped(t *testing.T, name string) (context.Context, *Store) {
	t.Helper()
	db := application(t, name)
	const conns = 4
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(conns)
	var all []*sql.Conn
	for range conns {
		conn, err := db.Conn(t.Context())
		must(t, err)
		_, err = driver.Limit(conn, sqlite3.SQLITE_LIMIT_LENGTH, 8<<20)
		must(t, err)
		all = append(all, conn)
	}
	for _, conn := range all {
		must(t, conn.Close())
	}
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: 1 << 20})
	return ctx, openStore(t, name, func(c *Config) { c.URL, c.DB = "", db })
}

// pass fetches, and holds what a relay would hold.
func pass(ctx context.Context, t *testing.T, s *Store) storeapi.Fetched {
	t.Helper()
	f, err := s.Fetch(ctx, storeapi.FetchQuery{Rows: 100, Bytes: 1 << 20})
	must(t, err)
	st := holdUnloaded(f.Rows)
	for _, r := range f.Closed {
		st.Marks = append(st.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldBehind, Keep: true})
	}
	if out, err := s.Settle(ctx, st); out.Missed != 0 || err != nil {
		t.Fatalf("missed %d, %v", out.Missed, err)
	}
	return f
}

func holdUnloaded(rows []storeapi.Row) (st storeapi.Settlement) {
	for _, r := range rows {
		if r.Unloaded > 0 {
			st.Marks = append(st.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, After: 10 * time.Second, Error: "too large"})
		}
	}
	return st
}

func readOne(ctx context.Context, t *testing.T, s *Store, key string) storeapi.KeyRead {
	t.Helper()
	reads, err := s.ReadKeys(ctx, []storeapi.Key{{Topic: "t", Key: key}}, 10)
	must(t, err)
	return reads[0]
}

func wantParked(ctx context.Context, t *testing.T, s *Store, key string, pending int64) {
	t.Helper()
	if k := readOne(ctx, t, s, key); !k.Blocked || k.More || k.Open || len(k.Rows) > 0 {
		t.Errorf("blocked %v, more %v, open %v, %d rows", k.Blocked, k.More, k.Open, len(k.Rows))
	}
	if keys, _, err := s.HeldKeys(ctx, storeapi.Key{}, 10); len(keys) > 0 || err != nil {
		t.Errorf("held keys %v, %v", keys, err)
	}
	r, err := s.Report(t.Context())
	if err != nil || r.PendingEvents != pending || r.LeftOutEvents != 1 ||
		!strings.Contains(r.LeftOut[0].Reason, "67108865 bytes") || !strings.Contains(r.LeftOut[0].Hint, "raise relay.memory") {
		t.Errorf("report %+v, %v", r, err)
	}
}

func TestLarge_ARowIsParkedUntilTheLimitAdmitsIt(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	name, db := newFile(t)
	mustExec(t, db, `INSERT INTO outbox (topic, key, payload) VALUES ('t', 'k', zeroblob(?))`, hugeRow)
	ctx, s := cramped(t, name)
	if f := pass(ctx, t, s); len(f.Rows) != 1 || f.Rows[0].Unloaded != hugeRow {
		t.Fatalf("fetched %+v", f)
	}
	wantParked(ctx, t, s, "k", 0)

	insert(t, db, "t", "k", "behind")
	insert(t, db, "t", "other", "free")
	f := pass(ctx, t, s)
	equal(t, "rows", payloads(f.Rows), []string{"free"})
	equal(t, "closed", ids(f.Closed), []storeapi.RowID{storeapi.IntID(2)})
	wantParked(ctx, t, s, "k", 2)

	for _, measurable := range []bool{true, false} { // a restart, and one with an older library
		ctx, s = cramped(t, name)
		s.large.measurable.Store(measurable)
		if k := readOne(ctx, t, s, "k"); len(k.Rows) > 0 {
			t.Error("a row passed the large one")
		}
		equal(t, "closed after a restart", ids(pass(ctx, t, s).Closed), []storeapi.RowID{storeapi.IntID(1)})
		equal(t, "closed once it is parked", ids(pass(ctx, t, s).Closed), nil)
		wantParked(ctx, t, s, "k", 2)
	}

	roomy := openStore(t, name)
	pass(ctx, t, roomy)
	ctx = storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: hugeRow})
	pass(ctx, t, roomy)
	for _, want := range []int{hugeRow, len("behind")} {
		k := readOne(ctx, t, roomy, "k")
		if len(k.Rows) != 1 || len(k.Rows[0].Payload) != want {
			t.Fatalf("%d rows, want one of %d bytes", len(k.Rows), want)
		}
		mustExec(t, db, `DELETE FROM outbox WHERE id = ?`, k.Rows[0].ID.Int())
	}
	if r, err := s.Report(t.Context()); err != nil || r.LeftOutEvents != 0 || len(s.large.rows()) != 0 {
		t.Errorf("the row is gone, but: %+v, %v", r.LeftOut, err)
	}
}

// A relay with more memory may have left the row with a retry, which stays due in the table.
func TestLarge_AHeldRowIsNotDueOnceItIsParked(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for _, key := range []string{"k", ""} {
		name, db := newFile(t)
		mustExec(t, db, `INSERT INTO outbox (topic, key, payload, held, retry_at) VALUES ('t', ?, zeroblob(?), 'retry', 1)`, key, hugeRow)
		ctx, s := cramped(t, name)
		_, err := s.Settle(ctx, holdUnloaded(readOne(ctx, t, s, key).Rows))
		must(t, err)
		equal(t, "due", pass(ctx, t, s).Due, nil)
		wantParked(ctx, t, s, key, 0)
	}
}

func TestLarge_AClaimParksTheRowAndSettlesTheOthers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	name, db := newFile(t)
	mustExec(t, db, `INSERT INTO outbox (topic, key, payload) VALUES ('t', 'k', CAST(zeroblob(?) AS TEXT))`, hugeRow)
	insert(t, db, "t", "k", "small")
	ctx, s := cramped(t, name)
	for _, want := range []int{2, 0} {
		n, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 10}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			st := holdUnloaded(rows)
			st.Delivered = refs(rows[1:])
			return st
		})
		if n.Rows != want || err != nil {
			t.Fatalf("claimed %d, want %d: %v", n.Rows, want, err)
		}
	}
	wantParked(ctx, t, s, "k", 0)
}

func TestLarge_AScheduledRowIsParkedInsteadOfPromoted(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	name, db := newFile(t)
	mustExec(t, db, `INSERT INTO outbox (topic, key, payload, queued_at, available_at)
		VALUES ('t', 'k', zeroblob(?), 1, 2), ('t', 'other', 'small', 1, 3)`, hugeRow)
	ctx, s := cramped(t, name)
	if n, err := s.Promote(ctx, 10); n.Rows != 1 || err != nil {
		t.Fatalf("promoted %d, %v", n.Rows, err)
	}
	f := pass(ctx, t, s)
	equal(t, "rows", payloads(f.Rows), []string{"small"})
	if r, err := s.Report(t.Context()); f.Scheduled || r.LeftOutEvents != 1 || err != nil {
		t.Errorf("scheduled %v, report %+v, %v", f.Scheduled, r, err)
	}
}

func TestLarge_AParkedScheduledRowStopsLaterEventsOfItsKey(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	name, db := newFile(t)
	mustExec(t, db, `INSERT INTO outbox (topic, key, payload, queued_at, available_at)
		VALUES ('t', 'k', zeroblob(?), 1, 3), ('t', 'k', 'due earlier', 1, 2), ('t', 'k', 'due later', 1, 4)`, hugeRow)
	insert(t, db, "t", "k", "written earlier")
	ctx, s := cramped(t, name)
	_, err := s.Promote(ctx, 10)
	must(t, err)
	insert(t, db, "t", "k", "written later")
	f := pass(ctx, t, s)
	equal(t, "rows", payloads(f.Rows), []string{"written earlier", "due earlier"})
	_, err = s.Settle(ctx, storeapi.Settlement{Delivered: refs(f.Rows)})
	must(t, err)
	wantParked(ctx, t, s, "k", 2)
	if r, err := s.Report(t.Context()); r.BlockedKeys != 1 || err != nil {
		t.Errorf("%d blocked keys, %v", r.BlockedKeys, err)
	}

	mustExec(t, db, `DELETE FROM outbox WHERE id = 1`)
	equal(t, "once it is deleted", payloads(readOne(ctx, t, s, "k").Rows), []string{"due later", "written later"})
}

func TestFetch_DeepHeadersAreAFlaw(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	mustExec(t, db, `PRAGMA ignore_check_constraints = ON; INSERT INTO outbox (topic, headers)
		VALUES ('t', '{"a":`+strings.Repeat("[", 20000)+strings.Repeat("]", 20000)+`}')`)
	if r := fetch(t, s, storeapi.FetchQuery{}).Rows[0]; r.Flaw != "its headers are nested deeper than 1000 levels" {
		t.Errorf("flaw %q", r.Flaw)
	}
}

func TestCompete_ALeaseOutlastsAShortLongestWait(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "t", "k", "a")
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{LongestWait: time.Second})
	_, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, func(context.Context, []storeapi.Row) storeapi.Settlement {
		if n, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, func(context.Context, []storeapi.Row) storeapi.Settlement { return storeapi.Settlement{} }); n.Rows != 0 || err != nil {
			t.Errorf("a second claim took %d rows, %v", n.Rows, err)
		}
		return storeapi.Settlement{}
	})
	must(t, err)
}
