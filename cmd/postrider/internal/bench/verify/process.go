package verify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/postrider/postrider/relay"
)

// A relay process reads its orders from its standard input, where no list of processes
// shows the passwords, and serves until that is closed, so that it does not outlive a test
// that was killed. It writes to its standard output only to say that it is in its trap.
type orders struct {
	Setup any
	Trap  trap
}

// trap is where a relay stands still to be killed.
type trap struct {
	// Events: in the call that reaches this many accepted events; 0 is nowhere.
	Events int
	// Published says after the broker has accepted them, not before they are sent.
	Published bool
}

// runRelay runs a relay process and kills it in its trap, or when ctx is done.
func (t Test) runRelay(ctx context.Context, at trap) error {
	alive, kill := context.WithCancel(ctx)
	defer kill()
	cmd := t.Relay(alive)
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start a relay: %w", err)
	}
	if err = json.NewEncoder(in).Encode(orders{t.Setup, at}); err == nil {
		_, err = io.ReadFull(out, make([]byte, 1))
	}
	kill()
	cmd.Wait() //nolint:errcheck // killed, or ProcessState says how it ended
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return relay.Hint(fmt.Errorf("the relay ended by itself: %s", cmd.ProcessState), "its last lines above say why")
	case at.Published:
		t.Log("killed relay %d between publish and settle", cmd.Process.Pid)
	default:
		t.Log("killed relay %d between fetch and publish", cmd.Process.Pid)
	}
	return nil
}

// Serve is a relay process. It reads Test.Setup into setup, and calls run, which is to
// run a relay whose broker has passed through trapped.
func Serve(ctx context.Context, in io.Reader, out io.Writer, setup any, run func(ctx context.Context, trapped func(relay.Broker) relay.Broker) error) error {
	o := orders{Setup: setup}
	if err := json.NewDecoder(in).Decode(&o); err != nil {
		return fmt.Errorf("orders of the test: %w", err)
	}
	ctx, orphaned := context.WithCancel(ctx)
	defer orphaned()
	go func() {
		defer orphaned()
		_, _ = io.Copy(io.Discard, in) // however it ends
	}()
	return run(ctx, func(b relay.Broker) relay.Broker {
		if o.Trap.Events == 0 {
			return b
		}
		return &trappedBroker{Broker: b, at: o.Trap, stand: func() { fmt.Fprintln(out); <-ctx.Done() }}
	})
}

type trappedBroker struct {
	relay.Broker
	at       trap
	stand    func()
	accepted atomic.Int64
	offered  atomic.Int64 // accepted or on their way
}

// Publish does not return in the trap, also when its time is up.
func (b *trappedBroker) Publish(ctx context.Context, events []relay.Event) []error {
	if b.offered.Add(int64(len(events))) >= int64(b.at.Events) && !b.at.Published {
		b.stand()
	}
	errs := b.Broker.Publish(ctx, events)
	for _, err := range errs {
		if err != nil {
			b.offered.Add(-1)
		} else if b.accepted.Add(1) >= int64(b.at.Events) {
			b.stand()
		}
	}
	return errs
}
