package sqlite

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

func join(t *testing.T, s *Store, instance string) driver.Fence {
	t.Helper()
	f, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: instance}, Host: "h", Version: "v", Claim: "lanes"})
	must(t, err)
	return f
}

func TestLease_OneOwnerAtATime(t *testing.T) {
	t.Parallel()
	s, _ := newStore(t)
	a, b := join(t, s, "a"), join(t, s, "b")
	if b.Epoch <= a.Epoch {
		t.Errorf("epochs %d, %d", a.Epoch, b.Epoch)
	}
	claim := func(f driver.Fence) int {
		t.Helper()
		got, err := s.Claim(t.Context(), f, storeapi.AllLanes)
		must(t, err)
		return got.Len()
	}
	if claim(a) != 256 || claim(b) != 0 {
		t.Fatal("not exactly one owner")
	}
	var half driver.Lanes
	half.Add(3)
	if err := s.Release(t.Context(), a, half); err != nil || claim(b) != 0 {
		t.Error("a part was given up", err)
	}
	members, err := s.Renew(t.Context(), b, "")
	if err != nil || len(members) != 2 || members[0].Instance != "b" || members[0].Beat <= members[1].Beat || members[1].Lanes != storeapi.AllLanes {
		t.Fatalf("%+v, %v", members, err)
	}
	seen := members[1]
	renewed, err := s.Renew(t.Context(), a, "")
	must(t, err)
	if done, err := s.Evict(t.Context(), b, seen); done || err != nil {
		t.Errorf("a relay that renewed was evicted: %v, %v", done, err)
	}
	seen.Beat = renewed[0].Beat
	if done, err := s.Evict(t.Context(), b, seen); !done || err != nil {
		t.Errorf("not evicted: %v, %v", done, err)
	}
	for name, call := range map[string]func() error{
		"renew": func() error { _, err := s.Renew(t.Context(), a, ""); return err },
		"claim": func() error { _, err := s.Claim(t.Context(), a, storeapi.AllLanes); return err },
		"evict": func() error { _, err := s.Evict(t.Context(), a, seen); return err },
	} {
		if err := call(); !errors.Is(err, errclass.ErrLeaseLost) {
			t.Errorf("%s of an evicted relay: %v", name, err)
		}
	}
	if claim(b) != 256 {
		t.Fatal("the lane was not free")
	}
	if err := s.Release(t.Context(), a, storeapi.AllLanes); !errors.Is(err, errclass.ErrLeaseLost) || claim(join(t, s, "c")) != 0 {
		t.Error("released by another", err)
	}
	if again := join(t, s, "a"); again.Epoch <= b.Epoch {
		t.Error("an epoch came back")
	}
	must(t, s.Leave(t.Context(), b))
	if claim(join(t, s, "a")) != 256 {
		t.Error("the lane of a relay that left is not free")
	}
}

func TestLease_AnotherClaimModeStandsBy(t *testing.T) {
	t.Parallel()
	s, _ := newStore(t)
	f := join(t, s, "a")
	m := driver.Member{Fence: driver.Fence{Instance: "b"}, Claim: "competing"}
	if _, err := s.Join(t.Context(), m); !errors.Is(err, errclass.ErrClaimMode) {
		t.Fatal(err)
	}
	// It joins once the other has stood still for long enough.
	s.db.cfg.GoneAfter = 50 * time.Millisecond
	deadline := time.Now().Add(patience)
	for {
		_, err := s.Join(t.Context(), m)
		if err == nil {
			break
		}
		if !errors.Is(err, errclass.ErrClaimMode) || time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Millisecond) // the other's beat is what is waited for
	}
	if _, err := s.Renew(t.Context(), f, ""); !errors.Is(err, errclass.ErrLeaseLost) {
		t.Error(err)
	}
}

func TestCompete_TwoClaimsNeverShareARow(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "orders", "k", "1", "2", "3", "4")
	var inner []string
	n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 2}, func(ctx context.Context, rows []storeapi.Row) storeapi.Settlement {
		equal(t, "first claim", payloads(rows), []string{"1", "2"})
		// A writer is not held up, and another claim gets the others.
		insert(t, db, "orders", "k", "5")
		if _, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 10}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			inner = payloads(rows)
			return storeapi.Settlement{Delivered: refs(rows[:1])}
		}); err != nil {
			t.Error(err)
		}
		return storeapi.Settlement{
			Delivered: refs(rows[:1]),
			Marks:     []storeapi.Mark{{Ref: rows[1].Ref, Held: storeapi.HeldRetry, After: time.Hour, Attempts: 1, Error: "no"}},
		}
	})
	if err != nil || n.Rows != 2 {
		t.Fatal(n.Rows, err)
	}
	equal(t, "second claim", inner, []string{"3", "4", "5"})
	// Rows without an outcome are as they were.
	equal(t, "left", payloads(fetch(t, s, storeapi.FetchQuery{}).Closed), []string{"", ""})
	if n := count(t, db, `SELECT count(*) FROM outbox WHERE held IS NULL AND retry_at IS NULL`); n != 2 {
		t.Errorf("%d rows as they were", n)
	}
	if n := count(t, db, `SELECT count(*) FROM outbox WHERE held = 'retry' AND attempts = 1`); n != 1 {
		t.Errorf("%d rows to retry", n)
	}
}

func TestCompete_WhatWasAcceptedIsSettledAfterCancel(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "orders", "k", "1")
	ctx, cancel := context.WithCancel(t.Context())
	if n, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		cancel()
		return storeapi.Settlement{Delivered: refs(rows)}
	}); n.Rows != 1 || err != nil {
		t.Fatal(n.Rows, err)
	}
	if count(t, db, `SELECT count(*) FROM outbox`) != 0 {
		t.Error("not settled")
	}
}

func TestCompete_AClaimThatRanOutTouchesNothing(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "orders", "k", "1")
	_, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		mustExec(t, db, `UPDATE outbox SET retry_at = retry_at + 1`) // another's claim
		return storeapi.Settlement{Delivered: refs(rows)}
	})
	if err == nil || count(t, db, `SELECT count(*) FROM outbox WHERE held = 'retry'`) != 1 {
		t.Error(err)
	}
}

func TestBell_RingsForAnInsertOfAnotherConnection(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	ctx, cancel := context.WithCancel(t.Context())
	rung := make(chan struct{}, 100)
	ended := make(chan error, 1)
	go func() { ended <- s.Listen(ctx, func() { rung <- struct{}{} }) }()
	wait := func(what string) {
		t.Helper()
		select {
		case <-rung:
		case <-time.After(patience):
			t.Fatal("no bell: " + what)
		}
	}
	if !fetch(t, s, storeapi.FetchQuery{Arm: time.Hour}).Armed {
		t.Fatal("not armed")
	}
	insert(t, db, "orders", "k", "1")
	wait("insert while armed")
	f := fetch(t, s, storeapi.FetchQuery{})
	settle(t, s, storeapi.Settlement{Delivered: refs(f.Rows)})
	insert(t, db, "orders", "k", "2")
	// As a relay does: one arming may be over before the listener gets to look.
	for began := time.Now(); len(rung) == 0 && time.Since(began) < patience; time.Sleep(10 * time.Millisecond) {
		must(t, s.Arm(ctx))
	}
	wait("insert between fetch and arm")
	s.Ring()
	wait("ring")
	select {
	case <-rung:
		t.Error("the bell rang twice")
	default:
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
