package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// # A broker that forgets
//
// A server crashes beside killed relays, late commits, replays, a consumer that trims, and a second
// producer. It may restart twice in a row, answer audits slowly, and have one stream for all topics.
// The database may have one of the [logTroubles]. A key's order is that of its first deliveries.
// What the consumer has read, followed by what the server has in the end, must meet these rules:
//
//   - It has every event, and "status" shows neither a gap nor a resend.
//   - The last arrivals of a key's events are in order, so a consumer without an inbox ends with the newest state.
//   - The first arrivals are too, unless lanes can move between running relays.
//   - A replay of a key is in order, whatever was replayed before.
//
// With competing claims, only the first rule holds.
func TestLog_GetsWhatItHasForgottenInOrder(t *testing.T) {
	t.Parallel()
	eachSeed(t, 60, func(t *testing.T, seed uint64) {
		w := &logWorld{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), competes: seed%5 == 4}
		tr := logTroubles[seed%uint64(len(logTroubles))]
		w.note("checkpoint %+v, competing claims %t", tr, w.competes)
		w.db = memory.New(memory.Config{Hook: tr.hook(seed)})
		if w.IntN(2) == 0 {
			w.server.reach = 20 * time.Second
		}
		w.trims, w.server.oneStream = w.IntN(3) > 0, seed%3 == 1
		for range 1 + w.IntN(2) {
			w.relays = append(w.relays, w.startRelay())
		}
		steps := []func(){w.write, w.write, w.write, w.commitLate, w.replayTwice, w.crash, w.crash, w.crashTwice, w.killRelay, w.killBeforeCrash, w.shareStream}
		for range 25 {
			steps[w.IntN(len(steps))]()
			time.Sleep(10*time.Millisecond + w.within(2*time.Second, 2*time.Second, 15*time.Second))
		}
		time.Sleep(2 * time.Minute)
		w.check()
	})
}

// logTroubles keep no save from succeeding for longer than a batch waits.
var logTroubles = []trouble{
	{},
	{lateOutcomes: 4},
	failedSaves,
	slowSaves,
	{failing: 3},
	{failing: 3, replies: true},
	{delay: 700 * time.Millisecond, replies: true},
}

// An idle relay is not on record as a sender. Its first batch must put it there, also during a slow audit.
func TestLog_GetsWhatARelayHasSentDuringASlowAudit(t *testing.T) {
	t.Parallel()
	for idle := 20 * time.Second; idle < 25*time.Second; idle += time.Second { // one of these meets an audit
		synctest.Test(t, func(t *testing.T) {
			w := &logWorld{t: t, Rand: rand.New(rand.NewPCG(1, 0)), db: memory.New(memory.Config{})}
			w.server.slowTo = time.Now().Add(idle + time.Second)
			w.relays = append(w.relays, w.startRelay())
			w.db.Insert(w.event(relay.Key{Topic: "earlier", Key: "a"}))
			time.Sleep(idle + 100*time.Millisecond)

			began := time.Now()
			w.db.Insert(w.event(relay.Key{Topic: "later", Key: "a"}))
			w.awaitDelivery()
			w.killRelay()
			time.Sleep(19 * time.Second)
			w.server.locked(func() { w.server.crash(time.Since(began)+time.Millisecond, 0) })
			time.Sleep(2 * time.Minute)
			w.check()
		})
	}
}

type logWorld struct {
	*rand.Rand
	t       *testing.T
	db      *memory.Store
	server  logServer
	trims   bool
	relays  []replica
	written []string
	// competes says that the relays make competing claims, which keep no order.
	competes bool
	// wrap, if set, makes another kind of broker of each relay's client.
	wrap func(relay.Broker) relay.Broker
}

// within draws one of some bounds, and a time below it.
func (w *logWorld) within(bounds ...time.Duration) time.Duration {
	return time.Duration(w.Int64N(int64(bounds[w.IntN(len(bounds))])))
}

func (w *logWorld) note(format string, args ...any) {
	w.t.Logf(time.Now().Format("04:05.000 ")+format, args...)
}

func (w *logWorld) startRelay() replica {
	client, store := &logClient{logServer: &w.server}, w.db.Connect()
	db := relay.Database{Name: "db", Store: store}
	if w.competes {
		db.Claim = relay.ClaimCompeting
	}
	var broker relay.Broker = client
	if w.wrap != nil {
		broker = w.wrap(client)
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{db}, Brokers: map[string]relay.Broker{"default": broker},
		Routes: []relay.Route{{}}, Logger: slog.New(slog.DiscardHandler),
	})
	testutil.Must(w.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { defer close(ended); _ = r.Run(ctx) }()
	stop := func() { cancel(); <-ended }
	w.t.Cleanup(stop)
	return replica{Relay: r, stop: stop, kill: func() {
		client.dead.Store(true)
		_ = store.Close()
		cancel()
	}}
}

func (w *logWorld) killRelay() {
	i := w.IntN(len(w.relays))
	w.note("kill relay %d", i)
	w.relays[i].kill()
	w.relays[i] = w.startRelay()
}

func (w *logWorld) drawKey() relay.Key {
	return relay.Key{Topic: fmt.Sprint("topic", w.IntN(2)), Key: fmt.Sprint("key", w.IntN(3))}
}

func (w *logWorld) event(key relay.Key) relay.Row {
	body := fmt.Sprint(len(w.written))
	w.written = append(w.written, body)
	w.note("write %s to %v", body, key)
	return relay.Row{Key: key, Payload: []byte(body)}
}

func (w *logWorld) write() {
	for range 1 + w.IntN(6) {
		w.db.Insert(w.event(w.drawKey()))
	}
}

func (w *logWorld) awaitDelivery() {
	for began := time.Now(); len(w.db.Pending()) > 0; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			w.t.Fatalf("%d events wait", len(w.db.Pending()))
		}
	}
}

// commitLate delivers a lower id after a higher one.
func (w *logWorld) commitLate() {
	key, tx := w.drawKey(), w.db.Begin()
	tx.Insert(w.event(key))
	w.db.Insert(w.event(key))
	w.awaitDelivery()
	testutil.Must(w.t, tx.Commit())
}

// replayTwice replays one event, and then its whole key. The consumer has got them, as is usual for a replay.
func (w *logWorld) replayTwice() {
	time.Sleep(time.Minute)
	w.awaitDelivery()
	delivered := w.db.Delivered()
	if len(delivered) == 0 || !w.trims {
		return
	}
	w.server.locked(w.server.trim)
	one := delivered[w.IntN(len(delivered))]
	w.replay(operate.Filter{Topic: one.Topic, Key: one.Key.Key, EventIDs: []outbox.ID{one.EventID}})
	var before int
	w.server.locked(func() { before = len(w.server.accepted) })
	w.replay(operate.Filter{Topic: one.Topic, Key: one.Key.Key})
	w.server.locked(func() { w.wantOrder("a replay", firstOf(w.server.accepted[before:])) })
}

func (w *logWorld) replay(f operate.Filter) {
	w.note("replay %s %s %v", f.Topic, f.Key, f.EventIDs)
	ctx, o := w.t.Context(), operate.New(w.db.OperatorBackend(), false)
	plan, err := o.Plan(ctx, operate.Replay, f)
	testutil.Must(w.t, err)
	op, err := o.Start(ctx, plan, onCall)
	testutil.Must(w.t, err)
	_, err = o.Run(ctx, op.ID, onCall, operate.Pace{})
	testutil.Must(w.t, err)
	w.awaitDelivery()
}

// shareStream lets the second producer write, and the consumer trim.
func (w *logWorld) shareStream() {
	w.server.locked(func() {
		w.note("another producer writes")
		if w.server.append(logEntry{}); w.trims {
			w.server.trim()
		}
	})
}

func (w *logWorld) crash() {
	lost := w.within(time.Second, 10*time.Second, 20*time.Second)
	if w.server.reach == 0 {
		lost = w.within(10*time.Second, time.Minute, 20*time.Minute)
	}
	w.crashLosing(lost)
}

// crashTwice restarts the server again before the relays are done with the first restart, or have seen it.
func (w *logWorld) crashTwice() {
	w.crash()
	w.shareStream()
	time.Sleep(w.within(1, time.Second, 5*time.Second))
	w.crashLosing(w.within(1, 5*time.Second))
}

// killBeforeCrash loses only the events whose receipts have died with their relay, after its takeover.
func (w *logWorld) killBeforeCrash() {
	w.write()
	time.Sleep(time.Second)
	began := time.Now()
	w.write()
	time.Sleep(500 * time.Millisecond)
	w.killRelay()
	time.Sleep(19 * time.Second)
	w.crashLosing(time.Since(began) + time.Millisecond)
}

func (w *logWorld) crashLosing(lost time.Duration) {
	loading, slow := w.within(1, 1, 12*time.Second), w.within(1, 1, 40*time.Second)
	w.note("crash: %v lost, %v loading, %v slow", lost, loading, slow)
	w.server.locked(func() {
		w.server.crash(lost, loading)
		w.server.slowTo = time.Now().Add(slow)
	})
	if w.IntN(2) == 0 { // before any relay can look
		w.shareStream()
	}
	time.Sleep(loading)
}

// firstOf returns the first arrival of each event.
func firstOf(entries []logEntry) (first []logEntry) {
	seen := map[string]bool{"": true}
	for _, e := range entries {
		if !seen[e.body] {
			seen[e.body], first = true, append(first, e)
		}
	}
	return first
}

func (w *logWorld) wantOrder(what string, entries []logEntry) {
	if w.competes {
		return
	}
	order, last := firstOf(w.server.accepted), map[relay.Key]int{}
	for _, e := range entries {
		place := slices.IndexFunc(order, func(o logEntry) bool { return o.body == e.body })
		if place < last[e.key] {
			w.t.Errorf("%s of %v: event %s follows %s", what, e.key, e.body, order[last[e.key]].body)
		}
		last[e.key] = place
	}
}

func (w *logWorld) wantAll(got []logEntry) {
	for _, body := range w.written {
		if !slices.ContainsFunc(got, func(e logEntry) bool { return e.body == body }) {
			w.t.Errorf("event %s is lost", body)
		}
	}
}

func (w *logWorld) check() {
	gaps, resends, err := operate.GapsAndResends(w.t.Context(), w.db.OperatorBackend())
	if err != nil || len(gaps)+len(resends) > 0 {
		w.t.Errorf("gaps %+v, resends %+v, %v", gaps, resends, err)
	}
	w.server.mu.Lock()
	defer w.server.mu.Unlock()
	got := slices.Concat(w.server.read, w.server.entries)
	w.wantAll(got)
	if len(w.relays) == 1 {
		w.wantOrder("the first arrivals", firstOf(got))
	}
	slices.Reverse(got)
	last := firstOf(got)
	slices.Reverse(last)
	w.wantOrder("the last arrivals", last)
}
