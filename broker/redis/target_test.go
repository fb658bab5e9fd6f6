package redis_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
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
