package redis_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestOrder_MemoryFreedWithinACall: a server that is full for one command and not
// for the next takes nothing of a key behind the event that it refused.
func TestOrder_MemoryFreedWithinACall(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{})
	client := server.Client(t)
	b := newBroker(t, redis.Config{URL: server.URL()})

	var stop atomic.Bool
	toggling := make(chan error, 1)
	go func() {
		for !stop.Load() {
			err := errors.Join(client.ConfigSet(t.Context(), "maxmemory", "1").Err(), client.ConfigSet(t.Context(), "maxmemory", "0").Err())
			if err != nil {
				toggling <- err
				return
			}
		}
		toggling <- nil
	}()
	defer func() {
		stop.Store(true)
		if err := <-toggling; err != nil {
			t.Error(err)
		}
	}()

	// Until calls were cut off in the middle of a key often enough.
	cut := 0
	for round, end := 0, time.Now().Add(patience); cut < 50; round++ {
		if time.Now().After(end) {
			t.Fatalf("%d keys cut off within %s", cut, patience)
		}
		stream := fmt.Sprint("full:", round)
		events := make([]relay.Event, 0, 50*20)
		for seq := range 20 {
			for key := range 50 {
				e := event(fmt.Sprintf("%d/%d", key, seq), stream, nil)
				e.Key = fmt.Sprint(key)
				events = append(events, e)
			}
		}
		errs := b.Publish(t.Context(), events)
		cut += checkPrefixes(t, client, stream, events, errs)
	}
}

// checkPrefixes: of each key the stream holds exactly what was accepted, and that
// is its first events. It returns how many keys were cut off in their middle.
func checkPrefixes(t *testing.T, client *goredis.Client, stream string, events []relay.Event, errs []error) (cut int) {
	t.Helper()
	accepted, failed := map[string][]string{}, map[string]bool{}
	for i, e := range events {
		switch {
		case errs[i] == nil && failed[e.Key]:
			t.Fatalf("event %s accepted behind a failed one of its key", e.Identity)
		case errs[i] == nil:
			accepted[e.Key] = append(accepted[e.Key], e.Identity)
		case !failed[e.Key] && !relay.IsUnavailable(errs[i]):
			t.Fatalf("event %s: %v, want unavailable", e.Identity, errs[i])
		}
		failed[e.Key] = failed[e.Key] || errs[i] != nil
	}
	keyOf := map[string]string{}
	for _, e := range events {
		keyOf[e.Identity] = e.Key
	}
	there := map[string][]string{}
	for _, r := range read(t, client, stream) {
		there[keyOf[r.ID]] = append(there[keyOf[r.ID]], r.ID)
	}
	for _, e := range events[:50] {
		if fmt.Sprint(there[e.Key]) != fmt.Sprint(accepted[e.Key]) {
			t.Fatalf("key %s: the stream holds %v, accepted were %v", e.Key, there[e.Key], accepted[e.Key])
		}
		if failed[e.Key] && len(accepted[e.Key]) > 0 {
			cut++
		}
	}
	return cut
}
