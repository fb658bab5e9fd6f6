package modeltest

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// # A broker that drops
//
// An MQTT server acknowledges the events that a subscriber's full queue drops, and publishes their count
// every ten seconds. Relays stop and die, and the checkpoint has one of the [troubles]. With lanes and with
// competing claims, these rules hold in the end:
//
//   - The server has acknowledged every event.
//   - Each event that the subscriber lacks lies in a gap.
//   - There is no gap if nothing was dropped.
func TestMQTT_ReportsWhatAFullQueueDrops(t *testing.T) {
	t.Parallel()
	eachSeed(t, 60, func(t *testing.T, seed uint64) {
		tr := troubles[seed%uint64(len(troubles))]
		w := newMQTTWorld(t, seed, tr, seed%3 == 2)
		for range 1 + w.IntN(2) {
			w.relays = append(w.relays, w.startRelay())
		}
		if tr == verySlowSaves { // no batch waits that long for the first count
			time.Sleep(tr.delay)
		}
		// All drops widen one gap, so a second overflow could hide that the first was missed.
		overflowsAt := w.IntN(8)
		for i := range 6 {
			step := oneOf(w.Rand, w.write, w.write, w.killRelay, w.restartRelay)
			if i == overflowsAt {
				w.overflow()
				w.awaitDelivery()
			}
			step()
			time.Sleep(10*time.Millisecond + w.within(time.Second, 5*time.Second, 40*time.Second))
		}
		w.check()
	})
}

// mqttWorld puts a subscriber's queue behind a log that never crashes.
type mqttWorld struct {
	*logWorld

	mu       sync.Mutex
	full     map[string]bool // the events that meet a full queue when they first arrive
	received map[string]bool
	drops    []time.Time
}

func newMQTTWorld(t *testing.T, seed uint64, tr trouble, competes bool) *mqttWorld {
	w := &mqttWorld{full: map[string]bool{}, received: map[string]bool{}}
	w.logWorld = &logWorld{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), db: memory.New(memory.Config{Hook: tr.hook(seed)}), competes: competes}
	w.wrap = func(b relay.Broker) relay.Broker { return mqttClient{b, w} }
	w.note("checkpoint %+v, competing claims %t", tr, competes)
	return w
}

// overflow writes an event that the queue will drop.
func (w *mqttWorld) overflow() {
	row := w.event(w.drawKey())
	w.mu.Lock()
	w.full[string(row.Payload)] = true
	w.mu.Unlock()
	w.db.Insert(row)
}

func (w *mqttWorld) restartRelay() {
	i := w.IntN(len(w.relays))
	w.note("restart relay %d", i)
	w.relays[i].stop()
	w.relays[i] = w.startRelay()
}

func (w *mqttWorld) check() {
	w.awaitDelivery()
	time.Sleep(time.Minute)
	gaps, err := operate.Gaps(w.t.Context(), w.db.OperatorBackend())
	testutil.Must(w.t, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.drops) == 0 && len(gaps) > 0 {
		w.t.Errorf("nothing was dropped, and the gaps are %+v", gaps)
	}
	for _, d := range w.db.Delivered() {
		covers := func(g operate.Gap) bool {
			return (g.Topic == "" || g.Topic == d.Topic) && !d.At.Before(g.From) && !d.At.After(g.Until)
		}
		if !w.received[string(d.Payload)] && !slices.ContainsFunc(gaps, covers) {
			w.t.Errorf("event %s was dropped at %s, and the gaps are %+v", d.Payload, d.At.Format("04:05.000"), gaps)
		}
	}
	w.server.locked(func() { w.wantAll(w.server.accepted) })
}

// mqttClient is one relay's broker.
type mqttClient struct {
	relay.Broker
	world *mqttWorld
}

func (c mqttClient) Publish(ctx context.Context, events []relay.Event) []error {
	errs, w := c.Broker.Publish(ctx, events), c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, e := range events {
		switch body := string(e.Payload); {
		case errs[i] != nil:
		case w.full[body]:
			w.note("drop %s", body)
			w.full[body], w.drops = false, append(w.drops, time.Now())
		default:
			w.received[body] = true
		}
	}
	return errs
}

// sysInterval is how often Mosquitto publishes its count by default.
const sysInterval = 10 * time.Second

func (c mqttClient) Dropped(context.Context) (count int64, _ error) {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	for _, at := range c.world.drops {
		if at.Before(time.Now().Truncate(sysInterval)) {
			count++
		}
	}
	return count, nil
}

func (mqttClient) Reconnected() time.Time { return time.Time{} }
