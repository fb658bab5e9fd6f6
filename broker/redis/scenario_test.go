package redis_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestS71_NothingIsDeliveredWithoutAnAnswer: with the server down from the start
// no event leaves the outbox, nor while the server executes and its answers are
// lost. When it answers, all are delivered.
func TestS71_NothingIsDeliveredWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})
	proxy := testenv.Proxy(t, server.Addr())
	server.Stop()
	db, b := relaying(t, redis.Config{URL: proxy.URL(t, server.URL())})
	insert(db, 0, 100)
	b.awaitFailures(t, 2)
	if n := len(db.Pending()); n != 100 {
		t.Errorf("%d events pending without a server, want 100", n)
	}
	server.Start()
	delivered(t, db, 100)

	proxy.DropReplies()
	insert(db, 100, 100)
	b.awaitFailures(t, 1)
	if n := len(db.Pending()); n != 100 {
		t.Errorf("%d events pending without an answer, want 100", n)
	}
	proxy.Resume()
	delivered(t, db, 200)
	checkStream(t, server.Client(t), db)
}

// TestS75_PasswordRotatedUnderLoad: the server has the new password before the
// relay does. Nothing is charged with that, the server is not hammered, and the
// relay goes on by itself when its file holds the new one. All of it over TLS.
func TestS75_PasswordRotatedUnderLoad(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{TLS: true, Extra: "user relay on >first ~* +xadd"})
	file := adaptertest.TempFile(t, "first\n")
	db, b := relaying(t, redis.Config{URL: "rediss://relay@" + server.Addr(), PasswordFile: file, TLS: redis.TLS{CAFile: server.CAFile()}})
	insert(db, 0, 500)
	delivered(t, db, 1)

	server.Do(t, "ACL", "SETUSER", "relay", "resetpass", ">second")
	server.Do(t, "CLIENT", "KILL", "USER", "relay") // else it keeps who has logged in
	audited, failed := b.audits.Load(), b.failed.Load()
	before := connections(t, server)
	insert(db, 500, 500)
	b.awaitFailures(t, 5)
	// After a failed call, the relay may audit the server. Each of the two connects once, and a few calls have not returned.
	n, audits, calls := int64(connections(t, server)-before), b.audits.Load()-audited, b.failed.Load()-failed
	if n > calls+audits+5 || audits > calls+5 {
		t.Errorf("%d connections for %d failed calls and %d audits", n, calls, audits)
	}
	adaptertest.WriteFile(t, file, "second\n")
	delivered(t, db, 1000)
	checkStream(t, server.Client(t), db)
}

// TestS89_FailoverWithWait: a replica lags and then takes the master's place.
// Every event that counts as delivered is on the new master.
func TestS89_FailoverWithWait(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	proxy := testenv.Proxy(t, master.Addr())
	file := adaptertest.TempFile(t, proxy.URL(t, master.URL()))
	db, b := relaying(t, redis.Config{URLFile: file, WaitReplicas: 1, WaitTimeout: 300 * time.Millisecond})
	insert(db, 0, 500)
	delivered(t, db, 500)

	replica.Pause()
	insert(db, 500, 500)
	b.awaitFailures(t, 3)
	if n := len(db.Delivered()); n != 500 {
		t.Errorf("%d events count as delivered, the replica has 500", n)
	}
	replica.Resume()
	delivered(t, db, 501)

	master.Kill()
	replica.Promote(t)
	before := len(db.Delivered())
	there := map[string]bool{}
	for _, r := range read(t, replica.Client(t), "orders") {
		there[r.ID] = true
	}
	for _, d := range db.Delivered()[:before] {
		if !there[d.EventID.String()] {
			t.Fatalf("event %s counts as delivered and is not on the new master", d.EventID)
		}
	}
	second := replica.Replica(t) // or nothing would be confirmed any more
	adaptertest.WriteFile(t, file, replica.URL())
	insert(db, 1000, 100)
	delivered(t, db, 1100)
	checkStream(t, second.Client(t), db)
}

// TestS89_OutOfMemoryForAWhile: a full server refuses events, and nothing is
// charged with it.
func TestS89_OutOfMemoryForAWhile(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{})
	db, b := relaying(t, redis.Config{URL: server.URL()})
	insert(db, 0, 100)
	delivered(t, db, 100)
	server.Do(t, "CONFIG", "SET", "maxmemory", "1")
	insert(db, 100, 400)
	b.awaitFailures(t, 3)
	server.Do(t, "CONFIG", "SET", "maxmemory", "0")
	delivered(t, db, 500)
	checkStream(t, server.Client(t), db)
}

// TestWait_LooksBeforeItWrites: while replicas are missing, further tries of an
// event leave no further entries of it.
func TestWait_LooksBeforeItWrites(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	b := newBroker(t, redis.Config{URL: master.URL(), WaitReplicas: 1, WaitTimeout: 50 * time.Millisecond})
	replica.Pause()
	for range 5 {
		if err := publishOne(t, b, event("e", "s", nil)); !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
			t.Errorf("no replica: %v (hint %q), want unavailable with a hint", err, relay.HintOf(err))
		}
	}
	if n := master.Do(t, "XLEN", "s"); n != int64(1) {
		t.Errorf("%v entries after 5 tries, want 1", n)
	}
	replica.Resume()
	adaptertest.WaitFor(t, "confirmed event", func() bool { return publishOne(t, b, event("e", "s", nil)) == nil })
}

func TestWait_EachNodeOfAClusterHasItsOwnReplicas(t *testing.T) {
	t.Parallel()
	alone := testenv.StartRedis(t, testenv.RedisConfig{})
	var redirected atomic.Bool
	healthy := answering(t, func() string {
		if !redirected.Swap(true) {
			return "-MOVED 1 " + alone.Addr()
		}
		return "+1-0"
	})
	b := newBroker(t, redis.Config{URL: "redis://" + healthy, WaitReplicas: 1, WaitTimeout: time.Millisecond})
	for range 5 {
		short, other := publishOne(t, b, event("e", "short", nil)), publishOne(t, b, event("e", "other", nil))
		if !relay.IsUnavailable(short) || other != nil {
			t.Fatalf("%v and %v, want only the node without a replica unavailable", short, other)
		}
	}
	if n := alone.Do(t, "XLEN", "short"); n != int64(1) {
		t.Errorf("%v entries after 5 tries, want 1", n)
	}
}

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

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{})
	proxy := testenv.Proxy(t, server.Addr())
	b := newBroker(t, redis.Config{URL: proxy.URL(t, server.URL())})
	adaptertest.StalledEvent(t, b, event("e", "s", make([]byte, 1<<20)), proxy.DropReplies) // each fills a pipeline
}
