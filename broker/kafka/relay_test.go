package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// outbox is a database in memory with a relay that empties it into Kafka.
type outbox struct {
	*memory.Store
	t     *testing.T
	relay *relay.Relay

	written int // events of each key
}

func startRelay(t *testing.T, b *kafka.Broker, route relay.Route) *outbox {
	t.Helper()
	db := memory.New(memory.Config{Name: "db"})
	r := adaptertest.RunRelay(t, db, b, adaptertest.PatientConfig(route))
	return &outbox{Store: db, t: t, relay: r}
}

// write commits n events of each key to each topic, round after round. A second call
// goes on counting.
func (o *outbox) write(keys, n int, topics ...string) {
	defer func() { o.written += n }()
	for i := o.written; i < o.written+n; i++ {
		for k := range keys {
			for _, topic := range topics {
				o.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: fmt.Sprintf("key-%d", k)}, Payload: fmt.Appendf(nil, "%d", i)})
			}
		}
	}
}

// await waits until n events have been delivered.
func (o *outbox) await(n int) {
	o.t.Helper()
	for end := time.Now().Add(patience); o.relay.Delivered() < int64(n) || len(o.Delivered()) < n; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			o.t.Fatalf("%d of %d events delivered", o.relay.Delivered(), n)
		}
	}
}

// down waits until the relay has found a topic unavailable.
func (o *outbox) down(topic string) {
	o.t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, d := range o.relay.Status(context.Background()).Databases[0].Destinations {
			if d.Name == topic {
				return
			}
		}
	}
	o.t.Fatalf("topic %s was never found unavailable", topic)
}

// inOrder checks that first deliveries are complete and in order for each key, and
// returns how many deliveries were repeated.
func inOrder(t *testing.T, records []*kgo.Record, keys, n int) (repeated int) {
	t.Helper()
	next, seen := map[string]int{}, map[string]bool{}
	for _, r := range records {
		id := kafka.Headers(r)["ce-id"]
		if seen[id] {
			repeated++
			continue
		}
		seen[id] = true
		if want := fmt.Sprint(next[string(r.Key)]); string(r.Value) != want {
			t.Fatalf("key %s: first delivery of %s, want %s", r.Key, r.Value, want)
		}
		next[string(r.Key)]++
	}
	for k := range keys {
		if got := next[fmt.Sprintf("key-%d", k)]; got != n {
			t.Errorf("key-%d: %d events, want %d", k, got, n)
		}
	}
	return repeated
}
