package postgres

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

const dropCheck = `DROP TRIGGER {{name:outbox_check}} ON {{outbox}}`

func TestReadKeys_AnUnknownHoldIsBlocked(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, dropCheck+`; INSERT INTO {{outbox}} (topic, key, held, retry_at) VALUES ('t', 'k', 'no', NULL), ('t', '', '', now())`)
	store := s.open(t)
	reads, err := store.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t", Key: "k"}, {Topic: "t"}}, 9)
	must(t, err)
	for _, k := range reads {
		if !k.Blocked || len(k.Rows) > 0 {
			t.Errorf("%+v", k)
		}
	}
	if keys, _, err := store.HeldKeys(t.Context(), storeapi.Key{}, 9); err != nil || len(keys) > 0 {
		t.Errorf("ready are %v, %v", keys, err)
	}
	if n, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 9}, func(context.Context, []storeapi.Row) storeapi.Settlement { return storeapi.Settlement{} }); err != nil || n.Rows > 0 {
		t.Errorf("%d rows claimed, %v", n.Rows, err)
	}
}

func TestFetch_AKeyThatGrowsInUTF8IsValid(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{in: newDatabase(t, databaseOption{encoding: "LATIN1"})})
	s.Exec(t, dropCheck+`; INSERT INTO {{outbox}} (topic, key) VALUES ('t', repeat(chr(252), 1024)), ('t', repeat(chr(252), 1025))`)
	check := func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		if len(rows) != 2 || rows[0].Flaw != "" || rows[1].Flaw == "" {
			t.Errorf("%+v", rows)
		}
		return storeapi.Settlement{}
	}
	store := s.open(t)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	check(t.Context(), f.Rows)
	if n, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 9}, check); err != nil || n.Rows != 2 {
		t.Errorf("%d rows claimed, %v", n.Rows, err)
	}
}

func TestListen_FollowsTheTrigger(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t, func(c *Config) { c.StatementTimeout = 3 * time.Second })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := store.Listen(ctx, func() { s.Exec(t, `DROP TRIGGER {{name:outbox_commit_order}} ON {{outbox}}`) })
	if !errors.Is(err, errNoBell) || !errors.Is(store.Arm(ctx), errNoBell) || !errors.Is(store.Listen(ctx, cancel), errNoBell) {
		t.Fatalf("the doorbell is still used without its trigger: %v", err)
	}
	s.Exec(t, `CREATE TRIGGER {{name:outbox_bell}} AFTER INSERT ON {{outbox}} EXECUTE FUNCTION {{ring}}()`)
	if err := store.Listen(ctx, cancel); !errors.Is(err, context.Canceled) {
		t.Fatalf("with the trigger restored: %v", err)
	}
	must(t, store.Arm(t.Context()))
}

// CREATE INDEX takes this lock, for example.
func TestSettle_ALockOnTheDeadLettersStopsNoMarkOrPromotion(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, queued_at, available_at) VALUES ('t', 'k', now(), NULL), ('t', 'l', '2020-01-01', '2020-01-02')`)
	store := s.open(t)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	lock, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer lock.Rollback()
	_, err = lock.ExecContext(t.Context(), store.db.cfg.expand(`LOCK {{dead}} IN SHARE MODE`))
	must(t, err)
	if out, err := store.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: f.Rows[0].Ref, Held: storeapi.HeldBlocked}}}); err != nil || out.Missed != 0 {
		t.Errorf("mark: %+v, %v", out, err)
	}
	if n, err := store.Promote(t.Context(), 9); err != nil || n.Rows != 1 {
		t.Errorf("%d rows promoted, %v", n.Rows, err)
	}
}

func TestFetch_AHugeKeyIsNotLoaded(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, dropCheck+`; INSERT INTO {{outbox}} (topic, key) VALUES ('t', repeat('k', 1000000))`)
	check := func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		if len(rows) != 1 {
			t.Fatalf("%d rows", len(rows))
		}
		if r := rows[0]; len(r.Key.Key) > 4096 || r.Flaw == "" || !r.Unholdable {
			t.Errorf("a key of %d bytes, flaw %q, unholdable %v", len(r.Key.Key), r.Flaw, r.Unholdable)
		}
		return storeapi.Settlement{}
	}
	store := s.open(t)
	f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 100, Bytes: 1 << 20})
	must(t, err)
	check(t.Context(), f.Rows)
	if n, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 9}, check); err != nil || n.Rows != 1 {
		t.Errorf("%d rows claimed, %v", n.Rows, err)
	}
}
