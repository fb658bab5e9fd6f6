package operate

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/relay"
)

// Pace says how an operation is run. The zero value works.
type Pace struct {
	// Rate is the most events a second of this call. Default 0, no limit.
	Rate int
	// Progress is called after each batch has committed.
	Progress func(Operation)
}

const (
	// batchRows and batchBytes keep a transaction short.
	batchRows  = 200
	batchBytes = 4 << 20
	// tries is how often in a row a batch may fail, as it does by a deadlock or a lost
	// connection. The account says whether it committed, so it is safe to repeat.
	tries = 5
)

// Run works off a running operation and returns its account when it is finished or
// aborted. The end of ctx aborts it in the name of by. After an error it stays running,
// as after a crash.
func (o Outbox) Run(ctx context.Context, id int64, by Actor, pace Pace) (Operation, error) {
	size := batchRows
	if pace.Rate > 0 {
		size = min(max(pace.Rate/10, 1), size)
	}
	for failed := 0; ctx.Err() == nil; {
		began := time.Now()
		op, events, err := o.step(ctx, id, size, by)
		if err != nil {
			if failed++; ctx.Err() == nil && (failed == tries || relay.HintOf(err) != "") {
				return Operation{}, fmt.Errorf("operation %d: %w", id, err)
			}
			wait(ctx, 50*time.Millisecond<<failed)
			continue
		}
		failed = 0
		if pace.Progress != nil {
			pace.Progress(op)
		}
		if op.Stage != Running {
			return op, nil
		}
		o.yield(ctx, began)
		if pace.Rate > 0 {
			wait(ctx, time.Duration(events)*time.Second/time.Duration(pace.Rate)-time.Since(began))
		}
	}
	return o.Abort(context.WithoutCancel(ctx), id, by)
}

// batch is the next events of an operation.
type batch struct {
	refs      []Ref
	bytes     int64
	last      bool
	remainder string
}

func (b *batch) add(r Ref) bool {
	if b.bytes += r.Bytes; len(b.refs) > 0 && b.bytes > batchBytes {
		return false
	}
	b.refs = append(b.refs, r)
	return true
}

// step does one batch. It is searched for before anything is locked.
func (o Outbox) step(ctx context.Context, id int64, size int, by Actor) (op Operation, events int, err error) {
	if op, err = o.Operation(ctx, id); err != nil || op.Stage != Running {
		return op, 0, err
	}
	next := o.nextOfSet
	if op.Action == Prune {
		next = o.nextOfRange
	}
	b, err := next(ctx, op, size)
	if err != nil {
		return op, 0, err
	}
	err = o.write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		locked, err := o.operation(ctx, tx, id, o.sql().ForUpdate)
		if err != nil {
			return err
		}
		if locked.Stage == Running && locked.passed() == op.passed() { // else somebody was faster
			if err := o.apply(ctx, tx, locked, b, by); err != nil {
				return err
			}
		}
		op, err = o.operation(ctx, tx, id, "")
		return err
	})
	return op, len(b.refs), err
}

func (o Outbox) nextOfSet(ctx context.Context, op Operation, size int) (b batch, err error) {
	items, err := o.Items(ctx, op, op.passed(), int64(size))
	for _, it := range items {
		var r Ref
		if err := json.Unmarshal(it.ref, &r); err != nil {
			return b, err
		}
		if !b.add(r) {
			break
		}
	}
	b.last = int64(len(b.refs)) == op.Left
	return b, err
}

// nextOfRange never takes more events than the preview counted.
func (o Outbox) nextOfRange(ctx context.Context, op Operation, size int) (b batch, err error) {
	var s Search
	if err := json.Unmarshal([]byte(op.remainder), &s); err != nil {
		return b, err
	}
	size = int(min(int64(size), op.Left))
	s.Limit, b.last = size+1, true
	err = o.walk(ctx, s, func(e Event) bool {
		b.last = len(b.refs) < size && b.add(e.Ref)
		return b.last
	})
	if b.last = b.last || int64(len(b.refs)) == op.Left; b.last || err != nil {
		return b, err
	}
	s.After = &b.refs[len(b.refs)-1]
	text, err := json.Marshal(s)
	b.remainder = string(text)
	return b, err
}

// apply changes the events and the account.
func (o Outbox) apply(ctx context.Context, tx *sql.Tx, op Operation, b batch, by Actor) error {
	taken, err := collect(ctx, o, tx, whole[int64], "SELECT place FROM {{outbox_operation_item}}"+between+" AND missed",
		op.ID, op.passed(), op.passed()+int64(len(b.refs))) // by another operation (start.go)
	if err != nil {
		return err
	}
	place := func(i int) int64 { return op.passed() + int64(i) + 1 }
	var refs []Ref
	for i, r := range b.refs {
		if !slices.Contains(taken, place(i)) {
			refs = append(refs, r)
		}
	}
	done, err := o.table().Apply(ctx, tx, op, refs)
	if err != nil {
		return err
	}
	var missed []int64
	for i, r := range b.refs {
		if !slices.Contains(done, r) {
			missed = append(missed, place(i))
		}
	}
	if err := o.miss(ctx, tx, op.ID, missed); err != nil {
		return err
	}
	op.Done += int64(len(b.refs) - len(missed))
	op.Missed += int64(len(missed))
	op.remainder = b.remainder
	if !b.last {
		return o.save(ctx, tx, op)
	}
	op.Missed, op.Left = op.Total-op.Done, 0 // a prune does not meet what others removed
	return o.enter(ctx, tx, op, Finished, by)
}
