// Package verify is a crash test on the user's own database and broker.
//
// It runs in rounds. In each, writers commit a share of the events, and roll some more
// back, while a relay process delivers them. Half-way through, the relay stands still
// inside a call to the broker and is killed: in turns after the broker has accepted, where
// a crash repeats events, and before anything was sent, where a relay that settled too
// early would lose them. The next one takes over within a lease. The last
// round has no kill. Then all that the destination holds is read back with the broker's
// own client, and compared with what was committed.
package verify

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

// MinShare is the least number of events of a round. With fewer a kill could meet the
// same event alone in its call again and again, and a relay would block it as the cause.
const MinShare = 20

// Test is one crash test, on tables and a destination that are empty and its own.
type Test struct {
	Writer dbapi.Writer
	Tables dbapi.Scratch
	// Topic is that of all events, and their destination.
	Topic string
	// Events are committed in Kills+1 rounds of at least MinShare.
	Events, Kills int
	// Relay makes the command of a relay process, which calls [Serve].
	Relay func(context.Context) *exec.Cmd
	// Setup is handed to that process as JSON.
	Setup any
	// Read passes on each payload at the destination, those of a key in their order.
	Read func(ctx context.Context, each func(payload []byte)) error
	// Log is told what the test is doing.
	Log func(format string, args ...any)
}

// Run plays the test. An error says that it did not get to its end, not that an event was
// lost. No process is left.
func (t Test) Run(ctx context.Context) (Account, error) {
	rounds := t.Kills + 1
	for i := range rounds {
		from, to := t.Events*i/rounds, t.Events*(i+1)/rounds
		var at trap
		if i < t.Kills {
			at = trap{Events: (to - from) / 2, Published: i%2 == 0}
		}
		t.Log("round %d of %d: starting a relay, writing %d events", i+1, rounds, to-from)
		if err := t.round(ctx, from, to, at); err != nil {
			return Account{}, fmt.Errorf("round %d: %w", i+1, err)
		}
	}
	t.Log("the outbox is empty: reading the destination")
	l := newLedger(t.Events, t.Kills)
	if err := t.Read(ctx, l.receive); err != nil {
		return Account{}, fmt.Errorf("read destination %q: %w", t.Topic, err)
	}
	return l.Account, nil
}

func (t Test) round(ctx context.Context, from, to int, at trap) error {
	group, ctx := errgroup.WithContext(ctx)
	serving, stop := context.WithCancel(ctx)
	defer stop()
	group.Go(func() error {
		err := t.runRelay(serving, at)
		if errors.Is(err, context.Canceled) && ctx.Err() == nil {
			return nil // stopped below
		}
		return err
	})
	group.Go(func() error {
		if err := t.write(ctx, from, to); err != nil {
			return fmt.Errorf("write events: %w", err)
		}
		if at.Events > 0 {
			return nil
		}
		defer stop()
		return t.drained(ctx)
	})
	return group.Wait()
}

// writers work at once, so that ids commit out of their order. Their number divides that
// of the keys: each key has one writer, hence one order.
const writers = 4

func (t Test) write(ctx context.Context, from, to int) error {
	one := func(n int, payload string, end func(dbapi.Tx) error) error {
		event := outbox.Event{Topic: t.Topic, Key: fmt.Sprintf("key-%d", n%keys), Type: "postrider.check", Payload: []byte(payload)}
		tx, err := t.Writer.Write(ctx, event)
		if err != nil {
			return err
		}
		return end(tx)
	}
	var group errgroup.Group
	for first := from; first < from+writers; first++ {
		group.Go(func() (err error) {
			for n := first; n < to && err == nil; n += writers {
				if err = one(n, payloadOf(n), dbapi.Tx.Commit); err == nil && n%10 == 0 {
					err = one(n, `{"rolled_back":true}`, dbapi.Tx.Rollback)
				}
			}
			return err
		})
	}
	return group.Wait()
}

// drained waits until the outbox is empty.
func (t Test) drained(ctx context.Context) error {
	for {
		if pending, err := t.Tables.Pending(ctx); err != nil || !pending {
			return err
		}
		if !xtime.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
}
