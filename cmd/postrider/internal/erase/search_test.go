package erase

import (
	"context"
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/memory"
)

func TestRemove_GoesOnSearchingAfterItHasRemovedWhatItHeld(t *testing.T) {
	const named, perKey = fewKeys + 1, pageEvents/fewKeys - 50 // a page ends among the dead letters of the last key
	ctx, store := t.Context(), memory.New(memory.Config{})
	for n := range (named + 1) * perKey {
		store.Insert(storeapi.Row{Key: storeapi.Key{Topic: "orders", Key: fmt.Sprint("k", n%(named+1))}})
	}
	keys := &Keys{}
	for n := range named {
		testutil.Must(t, keys.Add("orders", fmt.Sprint("k", n)))
	}
	o := operate.New(store.OperatorBackend(), false)
	place := Place{WithOutbox: func(_ context.Context, do func(operate.Outbox) error) error { return do(o) }}
	e := New(keys, true, func() operate.Actor { return operate.Actor{Name: "ann"} })
	e.mostHeld = 1

	removed, err := e.Remove(ctx, place)
	testutil.Must(t, err)
	left, err := e.Count(ctx, place)
	testutil.Must(t, err)
	if removed != (Remains{Waiting: named * perKey}) || left.Total() != 0 {
		t.Errorf("removed %+v and left %+v of %d events", removed, left, named*perKey)
	}
	all, err := o.Operations(ctx, 0, 100)
	testutil.Must(t, err)
	actions := map[operate.Action]int{}
	for _, op := range all {
		actions[op.Action]++
	}
	if actions[operate.Cancel] != named || actions[operate.Discard] != named+1 {
		t.Errorf("operations: %v, want one of each for a key, and a second discard for the last key", actions)
	}
}
