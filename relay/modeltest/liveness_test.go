package modeltest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// # Liveness
//
// A siege is a mix of lasting failures, drawn from a seed. Healthy events are written all through
// it. Each must be delivered within the bound that docs/guarantees.md states, and only a crash
// excuses a duplicate.
type siege struct {
	claim, onError string
	relays         int
	life           time.Duration // of each relay; 0 if none crashes
	sessions       bool          // the database sees the end of a relay's session

	hanging, slow, refusing int // destinations
	rejectedKeys            int // on the healthy destination
	poison                  bool
	shared                  bool // all destinations share one topic
	deep                    int  // further events of one key, for each bad destination
	batch                   int
	lockedKeys              int // on the healthy destination, each with a backlog behind its locked row
}

const (
	siegeLasts     = 40 * time.Second
	lease          = 10 * time.Second
	publishTimeout = 5 * time.Second
	healthyCall    = 20 * time.Millisecond
)

func drawSiege(seed uint64) siege {
	r := rand.New(rand.NewPCG(seed, 17))
	pick := func(values ...int) int { return values[r.IntN(len(values))] }
	s := siege{
		claim: relay.ClaimLanes, relays: pick(1, 2, 3), sessions: r.IntN(2) == 0, poison: r.IntN(2) == 0, shared: r.IntN(3) == 0,
		hanging: pick(0, 1, 5, 12), slow: pick(0, 0, 3), refusing: pick(0, 0, 3), rejectedKeys: pick(0, 5, 150),
	}
	shortestLife := 4 * time.Second
	if seed%2 == 1 {
		s.claim, s.onError, shortestLife = relay.ClaimCompeting, []string{relay.OnErrorStop, relay.OnErrorContinue}[r.IntN(2)], 3*lease
	}
	if r.IntN(2) == 0 {
		s.life = shortestLife + time.Duration(r.IntN(5000))*time.Millisecond
	}
	if s.claim == relay.ClaimLanes { // competing claims skip locked rows
		s.lockedKeys = pick(0, 1, 5)
	}
	return s
}

// bound is how long a healthy event may wait, beyond the first attempts that are queued before it
// and the takeovers of its lane that wait for a lease.
func (s siege) bound() time.Duration {
	if s.claim == relay.ClaimCompeting && s.hanging+s.slow > 0 {
		return 6 * publishTimeout
	}
	return 5 * time.Second
}

// waitsForLeases reports whether only the end of its lease shows that a relay is dead.
func (s siege) waitsForLeases() bool {
	return s.claim == relay.ClaimLanes && s.life > 0 && !s.sessions
}

// waitsForSlow reports whether the siege is the documented exception for competing claims, in
// which healthy events wait for the backlog of a slow destination of their topic.
func (s siege) waitsForSlow() bool {
	return s.claim == relay.ClaimCompeting && s.shared && s.slow > 0
}

func TestLiveness_HealthyEventsAreDeliveredWithinTheBound(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(24, 800), func(t *testing.T, seed uint64) { drawSiege(seed).run(t) })
}

// The rows that wait behind a batch in flight must not fill the buffer either.
func TestLiveness_LongBacklogsOfSingleKeysDelayNoOtherDestination(t *testing.T) {
	t.Parallel()
	for _, s := range []siege{{slow: 3}, {hanging: 3}, {slow: 3, hanging: 5}} {
		s.claim, s.relays, s.shared, s.deep, s.batch = relay.ClaimLanes, 1, true, 450, 100
		t.Run(fmt.Sprint(s.slow, " slow, ", s.hanging, " hanging"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, s.run)
		})
	}
}

// One relay's first events of the healthy destination are poison, and the hanging destinations keep
// it from handing them to a relay that has delivered there.
func TestLiveness_PoisonAtARelayOnTrial(t *testing.T) {
	t.Parallel()
	for _, lockedKeys := range []int{1, 5} {
		s := siege{claim: relay.ClaimLanes, relays: 3, sessions: true, hanging: 12, poison: true, lockedKeys: lockedKeys}
		t.Run(fmt.Sprint(lockedKeys, " locked"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, s.run)
		})
	}
}

// A lane that moves waits for its requests, and one to a destination that hangs takes the whole timeout.
func TestLiveness_LanesWithRequestsThatMayHangStay(t *testing.T) {
	t.Parallel()
	for range tier.Scale(2, 60) { // the relays' jitter decides which lanes have such requests
		synctest.Test(t, siege{
			claim: relay.ClaimLanes, relays: 3, life: 6576 * time.Millisecond, sessions: true, hanging: 12, slow: 3, lockedKeys: 5,
		}.run)
	}
}

// Every second relay takes over just before its own crash, and has time to send only one event.
func TestLiveness_CrashesInStepWithTakeovers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, siege{
		claim: relay.ClaimLanes, relays: 1, life: 4983 * time.Millisecond,
		hanging: 1, refusing: 3, rejectedKeys: 150, poison: true, shared: true, lockedKeys: 5,
	}.run)
}

// After its restart, the relay meets only rejected events of the healthy destination, and defers the others.
func TestLiveness_EventsThatAnOutageHasDeferredPassTheRetries(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for range tier.Scale(4, 60) { // the jitter of the retries decides which events it meets
		synctest.Test(t, siege{
			claim: relay.ClaimCompeting, onError: relay.OnErrorStop, relays: 1, life: 34193 * time.Millisecond, sessions: true,
			hanging: 12, slow: 3, refusing: 3, rejectedKeys: 150, poison: true, shared: true,
		}.run)
	}
}

// besieged is the state of one siege.
type besieged struct {
	siege
	db      *memory.Store
	server  *memory.Server
	running sync.WaitGroup
	orphans orphans
	locks   lockstore.Locks
	spared  atomic.Bool // the relays that start from now on do not crash

	coincidences coincidences
}

// healthyEvent is when an event was written, and to which lane.
type healthyEvent struct {
	at   time.Time
	lane uint8
}

func (s siege) run(t *testing.T) {
	b := &besieged{siege: s, db: memory.New(memory.Config{Name: "db", Sessions: s.sessions})}
	b.server = memory.NewBroker(memory.ServerConfig{Verdict: refusals, Destination: func(e relay.Event) string { return e.Destination }}).Server
	b.writeTrouble()
	ctx, cancel := context.WithCancel(t.Context())
	for i := range s.relays {
		b.running.Go(func() { b.supervise(ctx, t, s.life*time.Duration(i)/time.Duration(s.relays)) })
	}
	if s.waitsForLeases() {
		b.running.Go(func() { b.orphans.watch(ctx, t, b.db) })
	}
	time.Sleep(lease) // the rejected keys have their first attempts

	written := map[string]healthyEvent{}
	for i, end := 0, time.Now().Add(siegeLasts); time.Now().Before(end); i++ {
		key, body := fmt.Sprint("key ", i%30), fmt.Sprint("healthy ", i)
		b.write("healthy", key, body)
		written[body] = healthyEvent{time.Now(), storeapi.LaneOf("healthy"+key, outbox.ID{})}
		time.Sleep(370 * time.Millisecond)
	}
	time.Sleep(s.bound())
	for end := time.Now().Add(10 * lease); s.waitsForLeases() && b.healthyPending() && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	if s.waitsForLeases() && b.healthyPending() {
		// Crashes in step with the lease leave each owner only milliseconds. The bound allows for each of them.
		slow(t, "%+v: healthy events have waited for ten leases", s)
		b.spared.Store(true)
		time.Sleep(s.life + longestTakeover + s.bound())
	}
	cancel()
	b.running.Wait()
	b.check(t, written)
}

func (b *besieged) healthyPending() bool {
	blocked := b.blockedByCoincidence()
	return slices.ContainsFunc(b.db.Pending(), func(r relay.Row) bool {
		return strings.HasPrefix(string(r.Payload), "healthy") && !slices.Contains(blocked, string(r.Payload))
	})
}

func (b *besieged) check(t *testing.T, written map[string]healthyEvent) {
	s := b.siege
	var longest, behindSlow time.Duration
	var slowSent time.Time
	seen, last := map[string]bool{}, map[string]time.Time{}
	for _, a := range b.server.Log() {
		if seen[a.Identity] && s.life == 0 && !s.poison {
			t.Errorf("%+v: duplicate without a fault: %s", s, a.Payload)
		}
		if string(a.Payload) == "slow" && (!seen[a.Identity] || b.crashedBetween(last[a.Identity], a.At)) { // a crash returns a claim to the backlog
			slowSent = a.At
		}
		if e, healthy := written[string(a.Payload)]; healthy {
			wait := a.At.Sub(e.at) - b.orphans.allowance(e.lane, e.at, a.At)
			if s.waitsForSlow() && wait > s.bound() { // the bound applies from the end of that backlog
				wait = min(wait, a.At.Sub(slowSent))
				behindSlow = max(behindSlow, wait)
			}
			longest = max(longest, wait)
			delete(written, string(a.Payload))
		}
		seen[a.Identity], last[a.Identity] = true, a.At
	}
	for _, body := range b.blockedByCoincidence() {
		delete(written, body)
	}
	if t.Logf("%+v: the longest wait is %v", s, longest); len(written) > 0 {
		t.Errorf("the bound is %v, and %d healthy events were not delivered", s.bound(), len(written))
	}
	if longest > s.bound() {
		overdue(t, longest-s.bound(), "%+v: a healthy event has waited %v, and the bound is %v", s, longest, s.bound())
	}
	// Usually only the claim that sends the last slow event, and one that hangs, come first.
	if behindSlow > 3*publishTimeout {
		slow(t, "%+v: a healthy event has waited for %v after the last slow one", s, behindSlow)
	}
	if s.life == 0 && !s.waitsForSlow() && b.healthyPending() {
		t.Error("healthy events were not settled")
	}
	for _, h := range b.db.Held() {
		looksPoisonous := strings.HasPrefix(string(h.Payload), "poison") || b.coincidences.incriminate(h.Key.Key)
		if h.State == storeapi.HeldBlocked && !looksPoisonous {
			t.Errorf("%s is blocked: %s", h.Payload, h.LastError)
		}
	}
}

func (b *besieged) crashedBetween(from, to time.Time) bool {
	for _, at := range b.orphans.crashed.Range {
		if at, _ := at.(time.Time); !at.Before(from) && !at.After(to) {
			return true
		}
	}
	return false
}

// blockedByCoincidence returns the events of the keys whose first event is blocked because it looks like the cause of the crashes.
func (b *besieged) blockedByCoincidence() (bodies []string) {
	blocked := map[relay.Key]bool{}
	for _, h := range b.db.Held() {
		blocked[h.Key] = blocked[h.Key] || h.State == storeapi.HeldBlocked && b.coincidences.incriminate(h.Key.Key)
	}
	for _, row := range b.db.Pending() {
		if blocked[row.Key] {
			bodies = append(bodies, string(row.Payload))
		}
	}
	return bodies
}

// write commits an event for a destination, which is its type.
func (b *besieged) write(destination, key, body string) relay.Row {
	topic := destination
	if b.shared {
		topic = "all"
	}
	return b.db.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: destination + key}, Type: destination, Payload: []byte(body)})[0]
}

func (b *besieged) writeTrouble() {
	for kind, destinations := range map[string]int{"hanging": b.hanging, "slow": b.slow, "refusing": b.refusing} {
		for i := range 8 * destinations {
			b.write(fmt.Sprint(kind, i%destinations), fmt.Sprint(i%5), kind)
		}
		for i := range b.deep * destinations {
			b.write(fmt.Sprint(kind, i/b.deep), "deep", kind)
		}
	}
	for i := range b.rejectedKeys {
		b.write("healthy", fmt.Sprint("rejected ", i), "refusing")
	}
	for i := range 20 * b.lockedKeys {
		if row := b.write("healthy", fmt.Sprint("locked ", i/20), "locked"); i%20 == 0 {
			b.locks.Lock(time.Hour, row)
		}
	}
	if b.poison {
		for _, body := range []string{"poison: invalid", "poison: panics", "poison: large" + strings.Repeat(".", 1<<20)} {
			b.write("healthy", body[:13], body)
		}
	}
}

func refusals(e relay.Event) error {
	switch string(e.Payload) {
	case "refusing":
		return relay.Rejected(errors.New("not now"))
	case "poison: invalid":
		return relay.Permanent(errors.New("invalid"))
	case "poison: panics":
		panic("poison")
	}
	return nil
}

// supervise runs a relay until ctx ends, and restarts it at once after each crash.
func (b *besieged) supervise(ctx context.Context, t *testing.T, extra time.Duration) {
	for ; ctx.Err() == nil; extra = 0 {
		in, store, host := fault.New(nil), b.db.Connect(), outbox.NewID().String()
		route := relay.Route{Destination: "{topic}"}
		if b.shared {
			route.Destination = "{type}"
		}
		broker := doomed{paced: paced{b.server.Connect()}, coincidences: &b.coincidences}
		crashes := b.life > 0 && !b.spared.Load()
		if crashes {
			broker.crash = time.Now().Add(b.life + extra)
		}
		r, err := relay.New(relay.Config{
			Active:    storeapi.AllLanes.Len(),
			Databases: []relay.Database{{Name: "db", Store: fault.NewStore(b.locks.On(store), in), Claim: b.claim, OnError: b.onError, Batch: b.batch}},
			Brokers:   map[string]relay.Broker{"default": fault.NewBroker(broker, in)},
			Routes:    []relay.Route{route}, Memory: 1 << 20, Host: host,
		})
		if err != nil {
			t.Error(err)
			return
		}
		life, end := context.WithCancel(ctx)
		if crashes {
			time.AfterFunc(b.life+extra, func() { b.orphans.crashed.Store(host, time.Now()); in.Crash(); _ = store.Close(); end() })
		}
		b.running.Go(func() {
			if err := r.Run(life); err != nil {
				t.Error(err)
			}
		})
		<-life.Done()
		end()
	}
}

// paced is a broker that takes as long for a call as its destination's name says. It accepts
// the events at once, so a call that times out causes duplicates.
type paced struct{ *memory.Broker }

func (p paced) Publish(ctx context.Context, events []relay.Event) []error {
	errs, takes := make([]error, len(events)), healthyCall
	switch name := events[0].Destination; {
	case strings.HasPrefix(name, "hanging"):
		takes = time.Hour
	case strings.HasPrefix(name, "slow"):
		if takes = publishTimeout * 7 / 10; slices.ContainsFunc(events, func(e relay.Event) bool { return strings.HasSuffix(e.Key, "deep") }) {
			takes = min(takes, time.Duration(len(events))*500*time.Millisecond)
		}
		fallthrough
	default:
		errs = p.Broker.Publish(ctx, events)
	}
	select {
	case <-time.After(takes):
	case <-ctx.Done():
		for i := range errs {
			errs[i] = ctx.Err()
		}
	}
	return errs
}
