package sqlite

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// Two whole relays on one file: one delivers, the other stands by and takes over
// when the first stops. Nothing is lost, repeated or out of order.
func TestRelay_TwoOnOneFile(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	broker := memory.NewBroker(memory.ServerConfig{})
	w, err := outbox.NewWriter(outbox.SQLite, outbox.Config{})
	must(t, err)
	start := func() (stop func()) {
		r, err := relay.New(spec.Config{
			Databases: []spec.Database{{Name: "db", Store: openStore(t, name)}},
			Brokers:   map[string]driver.Broker{"default": broker},
			Routes:    []spec.Route{{Topic: "*"}},
			// A lease that is lost while the writer has the file would excuse duplicates.
			Lease: time.Minute, DrainTimeout: patience,
		})
		must(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		return func() {
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	}
	const events, keys = 400, 10
	write := func(from int) {
		for i := from; i < from+events; i++ {
			tx, err := db.BeginTx(t.Context(), nil)
			must(t, err)
			must(t, w.Write(t.Context(), tx, outbox.Event{Topic: "orders", Key: fmt.Sprint(i % keys), Payload: fmt.Append(nil, i)}))
			must(t, tx.Commit())
		}
	}
	delivered := func(n int) {
		t.Helper()
		for deadline := time.Now().Add(patience); len(broker.Log()) < n; time.Sleep(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%d of %d delivered", len(broker.Log()), n)
			}
		}
	}
	stopFirst := start()
	write(0)
	delivered(events)
	stopSecond := start()
	for began := time.Now(); count(t, db, `SELECT count(*) FROM outbox_relay`) < 2; time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("the second relay does not join")
		}
	}
	write(events)
	stopFirst()
	delivered(2 * events)
	stopSecond()

	last := map[string]int{}
	for _, a := range broker.Log() {
		var n int
		if _, err := fmt.Sscan(string(a.Payload), &n); err != nil {
			t.Fatal(err)
		}
		if before, ok := last[a.Key]; ok && n <= before {
			t.Errorf("key %s: %d after %d", a.Key, n, before)
		}
		last[a.Key] = n
	}
	if n := broker.Repeated(); n > 0 || len(broker.Log()) != 2*events {
		t.Errorf("%d deliveries, %d repeated", len(broker.Log()), n)
	}
	if n := count(t, db, `SELECT count(*) FROM outbox`); n != 0 {
		t.Errorf("%d left", n)
	}
	if n := count(t, db, `SELECT (SELECT count(*) FROM outbox_relay) + (SELECT count(owner) FROM outbox_lane)`); n != 0 {
		t.Errorf("%d leases left", n)
	}
}
