package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var streamNumber atomic.Int64

// newTarget makes a broker, with a stream of the test's own.
func newTarget(t testing.TB, server *testenv.RedisServer, cfg redis.Config) *brokertest.Target {
	name := "test:" + strconv.FormatInt(streamNumber.Add(1), 10)
	client := server.Client(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		client.Del(ctx, name) // a private server may be gone
	})
	return &brokertest.Target{
		Broker:      newBroker(t, cfg),
		Destination: name,
		Read:        func(t testing.TB) []brokertest.Received { return read(t, client, name) },
	}
}

func newBroker(t testing.TB, cfg redis.Config) *redis.Broker {
	t.Helper()
	if cfg.ConnectTimeout == 0 { // a handshake takes seconds on a loaded machine
		cfg.ConnectTimeout = time.Minute
	}
	return adaptertest.Open(t, redis.New, cfg)
}

// read returns the stream's entries in order.
func read(t testing.TB, client *goredis.Client, stream string) []brokertest.Received {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	entries, err := client.XRange(ctx, stream, "-", "+").Result()
	for err != nil && ctx.Err() == nil { // the server restarts
		time.Sleep(20 * time.Millisecond)
		entries, err = client.XRange(ctx, stream, "-", "+").Result()
	}
	if err != nil {
		t.Fatalf("read stream %s: %v", stream, err)
	}
	out := make([]brokertest.Received, len(entries))
	for i, entry := range entries {
		headers := make(map[string]string, len(entry.Values))
		for name, value := range entry.Values {
			headers[name], _ = value.(string)
		}
		out[i] = brokertest.Received{ID: headers["ce-id"], Headers: headers, ContentType: headers["content-type"]}
		if data, ok := headers["data"]; ok {
			out[i].Payload = []byte(data)
		}
		delete(headers, "content-type")
		delete(headers, "data")
	}
	return out
}

// rawPublish is what go-redis does at its quickest: one pipeline.
func rawPublish(client *goredis.Client) func(testing.TB, *brokertest.Target, []relay.Event) {
	return func(t testing.TB, _ *brokertest.Target, events []relay.Event) {
		t.Helper()
		pipe := client.Pipeline()
		for i := range events {
			e := &events[i]
			pipe.XAdd(t.Context(), &goredis.XAddArgs{Stream: e.Destination, Values: []any{
				"ce-id", e.Headers["ce-id"], "content-type", e.ContentType, "data", e.Payload,
			}})
		}
		if _, err := pipe.Exec(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func event(id, stream string, payload []byte) relay.Event {
	return adaptertest.Event(id, "", stream, payload)
}

var publishOne = adaptertest.PublishOne

// patience is how long a test waits for what must come.
const patience = adaptertest.Patience

// watched counts the calls of a broker that failed in part, and its audits.
type watched struct {
	*redis.Broker
	failed, audits atomic.Int64
}

func (w *watched) Audit(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
	w.audits.Add(1)
	return w.Broker.Audit(ctx, receipts)
}

func (w *watched) Publish(ctx context.Context, events []relay.Event) []error {
	errs := w.Broker.Publish(ctx, events)
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		w.failed.Add(1)
	}
	return errs
}

// awaitFailures returns when n more calls have failed.
func (w *watched) awaitFailures(t *testing.T, n int64) {
	t.Helper()
	n += w.failed.Load()
	adaptertest.WaitFor(t, "failed calls", func() bool { return w.failed.Load() >= n })
}

// relaying runs a relay from a database in memory to the stream "orders". An
// event that is charged with five failures becomes a dead letter, which fails
// the test.
func relaying(t *testing.T, cfg redis.Config) (*memory.Store, *watched) {
	t.Helper()
	b := &watched{Broker: newBroker(t, cfg)}
	db := memory.New(memory.Config{Name: "db"})
	t.Cleanup(func() { // runs after the relay has stopped
		if dead := db.Dead(); len(dead) > 0 {
			t.Errorf("%d dead letters of an outage, the first: %+v", len(dead), dead[0])
		}
	})
	adaptertest.RunRelay(t, db, b, relay.Config{Routes: []relay.Route{{MaxAttempts: 5, OnFailure: relay.OnFailureDeadLetter}}})
	return db, b
}

// insert writes n events, ten of each key.
func insert(db *memory.Store, from, n int) {
	for i := from; i < from+n; i++ {
		db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: fmt.Sprint("key-", i/10)}, Payload: fmt.Append(nil, i)})
	}
}

func delivered(t *testing.T, db *memory.Store, n int) {
	t.Helper()
	adaptertest.WaitFor(t, fmt.Sprintf("%d delivered events", n), func() bool { return len(db.Delivered()) >= n })
}

// checkStream: the stream holds every event that the database has as delivered,
// in the order of its key.
func checkStream(t *testing.T, client *goredis.Client, db *memory.Store) {
	t.Helper()
	there, last := map[string]bool{}, map[string]int{}
	for _, r := range read(t, client, "orders") {
		if there[r.ID] {
			continue
		}
		there[r.ID] = true
		var n int
		if _, err := fmt.Sscan(string(r.Payload), &n); err != nil {
			t.Fatal(err)
		}
		key := r.Headers["ce-subject"]
		if before, ok := last[key]; ok && n < before {
			t.Errorf("key %s: %d after %d", key, n, before)
		}
		last[key] = n
	}
	lost := 0
	for _, d := range db.Delivered() {
		if !there[d.EventID.String()] {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d delivered events are not in the stream", lost, len(db.Delivered()))
	}
}
