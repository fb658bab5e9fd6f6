package operate_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
)

// writeMany writes n events on ten keys, and returns their payloads.
func (w *world) writeMany(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%c%d", 'a'+i%10, i))
	}
	w.write("orders", strings.Join(names, " "))
	return names
}

// expectSent delivers what is pending, which must be the named events, each key in its order.
func (w *world) expectSent(names []string) {
	w.t.Helper()
	byKey := func(a, b string) int { return strings.Compare(a[:1], b[:1]) }
	got := slices.SortedStableFunc(slices.Values(payloads(w.deliver())), byKey)
	if !slices.Equal(got, slices.SortedStableFunc(slices.Values(names), byKey)) {
		w.t.Fatalf("%d events were sent in place of %d, or in another order", len(got), len(names))
	}
}

func TestRun_WithoutARateKeepsTheOrderOverFullBatches(t *testing.T) {
	tier.Full(t)
	on(t, backends+" mysql", func(w *world) {
		names := w.writeMany(2100)
		w.do(operate.Cancel, all, len(names))
		w.do(operate.RetryDead, all, len(names))
		w.expectSent(names)
		w.do(operate.Replay, all, len(names))
		w.expectSent(names)
		w.do(operate.Prune, operate.Filter{Until: w.later()}, len(names))
	})
}

// The invariant: whatever fails, and whoever else works on the operation between two batches, each event
// has its turn once and in order, and none is missed.
func TestRun_ReadsAheadThroughFaults(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, "memory")
				names := w.writeMany(6500)
				w.deliver()
				runThroughFaults(w, seed, operate.Replay, all, len(names))
				w.expectSent(names)
				runThroughFaults(w, seed, operate.Prune, operate.Filter{Until: w.later()}, len(names))
			})
		})
	}
}

func runThroughFaults(w *world, seed uint64, a operate.Action, f operate.Filter, events int) {
	ctx, id := w.t.Context(), w.start(a, f)
	faults := &dice{random: rand.New(rand.NewPCG(seed, 1))}
	rival := func(op operate.Operation) {
		if op.Stage != operate.Running || !faults.oneIn(2) {
			return
		}
		once, stop := context.WithCancel(ctx)
		defer stop()
		ok(w.Run(once, id, bob, operate.Pace{Rate: 70, Progress: func(operate.Operation) { stop() }}))(w)
		if ok(w.Operation(ctx, id))(w).Stage == operate.Aborted {
			ok(w.Continue(ctx, id, bob))(w)
		}
	}
	op := ok(operate.New(flaky{w.Backend, faults}, false).Run(ctx, id, ann, operate.Pace{Persist: true, Progress: rival}))(w)
	w.equal(string(a), op.Account(), fmt.Sprintf("total=%[1]d done=%[1]d missed=0 left=0", events))
}

type dice struct {
	mu     sync.Mutex
	random *rand.Rand
}

func (d *dice) oneIn(n int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.random.IntN(n) == 0
}

var errLost = errors.New("connection lost")

// flaky is a backend whose searches fail, and whose transactions fail before or after their commit.
type (
	flaky struct {
		operate.Backend
		*dice
	}
	flakyEvents struct {
		operate.EventReader
		*dice
	}
	flakyJournal struct {
		operate.JournalReader
		*dice
	}
	flakyWriter struct {
		operate.Writer
		*dice
	}
)

func (f flaky) Events() operate.EventReader    { return flakyEvents{f.Backend.Events(), f.dice} }
func (f flaky) Journal() operate.JournalReader { return flakyJournal{f.Backend.Journal(), f.dice} }
func (f flaky) Writer() operate.Writer         { return flakyWriter{f.Backend.Writer(), f.dice} }

func (f flakyEvents) Page(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	if f.oneIn(4) {
		return nil, errLost
	}
	return f.EventReader.Page(ctx, s)
}

func (f flakyJournal) Items(ctx context.Context, id, after, upTo int64) ([]operate.Item, error) {
	if f.oneIn(4) {
		return nil, errLost
	}
	return f.JournalReader.Items(ctx, id, after, upTo)
}

func (f flakyWriter) Transact(ctx context.Context, do func(context.Context, operate.Tx) error) error {
	synctest.Wait() // the early search draws first, so that a seed repeats
	if f.oneIn(4) {
		return errLost
	}
	if err := f.Writer.Transact(ctx, do); err != nil || !f.oneIn(4) {
		return err
	}
	return errLost
}

// A batch is bounded by its payloads alone, so large headers can make it more than a database takes.
func TestRun_ShrinksABatchThatIsTooLarge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "memory")
		names := w.writeMany(2100)
		w.deliver()
		var most int
		small := operate.New(cramped{w.Backend, &most}, false)
		run := func(a operate.Action, f operate.Filter) {
			var largest, before int64
			most = 8
			op := ok(small.Run(t.Context(), w.start(a, f), ann, operate.Pace{Progress: func(op operate.Operation) {
				largest, before = max(largest, op.Done-before), op.Done
				if op.Done > 50 { // the large events have passed
					most = len(names)
				}
			}}))(w)
			w.equal(string(a), op.Account(), "total=2100 done=2100 missed=0 left=0")
			if largest < 500 {
				t.Errorf("the batches of the %s have grown to only %d events", a, largest)
			}
		}
		run(operate.Replay, all)
		w.expectSent(names)
		run(operate.Prune, operate.Filter{Until: w.later()})
	})
}

// cramped is a backend that refuses to change more than some events in a transaction.
type (
	cramped struct {
		operate.Backend
		most *int
	}
	crampedWriter struct {
		operate.Writer
		most *int
	}
	crampedTx struct {
		operate.Tx
		most *int
	}
)

func (c cramped) Writer() operate.Writer { return crampedWriter{c.Backend.Writer(), c.most} }

func (c crampedWriter) Transact(ctx context.Context, do func(context.Context, operate.Tx) error) error {
	return c.Writer.Transact(ctx, func(ctx context.Context, tx operate.Tx) error { return do(ctx, crampedTx{tx, c.most}) })
}

func (c crampedTx) Apply(ctx context.Context, op operate.Operation, refs []operate.Ref) ([]operate.Ref, error) {
	if len(refs) > *c.most {
		return nil, errors.New("transaction is too large")
	}
	return c.Tx.Apply(ctx, op, refs)
}
