package brokertest

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// Outage runs a relay whose destination takes nothing at first: its server is
// down, refuses the login or lacks the destination. The relay tries several times,
// with few attempts allowed. Until heal is called every event stays pending, with
// no attempt counted; afterwards all of them are delivered, without a restart and
// without a dead letter. With POSTRIDER_SOAK set, the outage lasts a minute.
func Outage(t *testing.T, d *Target, heal func()) {
	t.Helper()
	const n = 100
	store := memory.New(memory.Config{Name: "outage"})
	for i := range n {
		store.Insert(relay.Row{Key: relay.Key{Topic: d.Destination, Key: fmt.Sprint("key-", i%10)}, Payload: []byte(fmt.Sprint(i))})
	}
	counted := &counting{Broker: d.Broker}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: store}},
		Brokers:   map[string]relay.Broker{"default": counted},
		Routes:    []relay.Route{{Destination: d.Destination, MaxAttempts: 2, OnFailure: relay.OnFailureDeadLetter}},
		// No call is given up and no lease lapses because the machine is busy.
		PublishTimeout: time.Minute, Lease: 5 * time.Minute,
	})
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("relay: %v", err)
		}
	}()
	testutil.Within(t, 2*patience, "four failed calls", func() bool { return counted.calls.Load() >= 4 })
	if os.Getenv("POSTRIDER_SOAK") != "" {
		time.Sleep(time.Minute)
	}
	rows := store.Pending()
	if len(rows) != n || len(store.Dead()) > 0 {
		t.Errorf("%d events pending and %d dead letters while the destination takes nothing, want %d and none", len(rows), len(store.Dead()), n)
	}
	for _, row := range rows {
		if row.Attempts > 0 {
			t.Fatalf("%d attempts counted against an event: %s", row.Attempts, row.LastError)
		}
	}
	heal()
	testutil.Within(t, 2*patience, "all events delivered", func() bool { return len(store.Pending()) == 0 })
	if dead := store.Dead(); len(dead) > 0 {
		t.Errorf("%d dead letters: %s", len(dead), dead[0].LastError)
	}
	there := map[string]bool{}
	for _, r := range await(t, d, n) {
		there[string(r.Payload)] = true
	}
	for i := range n {
		if !there[fmt.Sprint(i)] {
			t.Fatalf("event %d: delivered, and not at the destination", i)
		}
	}
}

// counting counts the calls that have returned.
type counting struct {
	relay.Broker
	calls atomic.Int64
}

func (c *counting) Publish(ctx context.Context, events []relay.Event) []error {
	defer c.calls.Add(1)
	return c.Broker.Publish(ctx, events)
}
