package modeltest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// Calls hang, outlast a stop or end between two relays, and each mishap is followed by another
// before it is over. No event is lost, overtaken or charged for them.
func TestModel_AHandlersCallsSurviveMishaps(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		w := newHandlerWorld(t, seed)
		w.longest = 3 * callTimeout
		w.play(w.deploy, w.scaleUp, w.killRelay, w.killApplication, w.cutOffDatabase)
	})
}

// If instances only come and go, and calls keep to their timeout, nothing is handled twice, and no
// call delays another topic.
func TestModel_AHandlersCallHoldsOnlyItsKey(t *testing.T) {
	t.Parallel()
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		w := newHandlerWorld(t, seed)
		w.longest = callTimeout - time.Second
		w.play(w.deploy, w.scaleUp)
		for n, j := range w.jobs {
			if j.calls != j.failures+1 {
				t.Errorf("event %d had %d calls, of which %d failed", n, j.calls, j.failures)
			}
			if wait := j.handled.Sub(j.written); j.key.Topic == "orders" && wait > twoHandovers {
				t.Errorf("event %d of a quick topic, written at %v, waited %v", n, j.written.Sub(w.began), wait)
			}
		}
	})
}

// twoHandovers is the longest wait of a key whose new owner stops before it has delivered.
const twoHandovers = 10 * time.Second

// handlerJob is an event, and what has become of it.
type handlerJob struct {
	key      relay.Key
	previous *handlerJob // of its key
	takes    time.Duration
	failures int // of its first calls

	calls            int
	written, handled time.Time
}

type handlerWorld struct {
	t       *testing.T
	random  *rand.Rand
	began   time.Time
	db      *memory.Store
	longest time.Duration // of a call
	work    sync.WaitGroup
	all     []*handlerApp
	serving []*handlerApp // those that were not told to stop
	latest  map[relay.Key]*handlerJob

	mu   sync.Mutex
	jobs []*handlerJob
}

func newHandlerWorld(t *testing.T, seed uint64) *handlerWorld {
	return &handlerWorld{
		t: t, random: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), db: memory.New(memory.Config{Name: "db"}), latest: map[relay.Key]*handlerJob{},
	}
}

func (w *handlerWorld) play(mishaps ...func() string) {
	w.scaleUp()
	for range 3 {
		for range 1 + w.random.IntN(4) {
			w.write("reports", 1100*time.Millisecond+w.upTo(w.longest-1100*time.Millisecond)>>w.random.IntN(5), w.random.IntN(4)/3)
		}
		w.traffic(w.upTo(8 * time.Second))
		for _, pause := range []time.Duration{w.upTo(3 * time.Second), twoHandovers + w.upTo(20*time.Second)} {
			w.t.Log(time.Since(w.began), mishaps[w.random.IntN(len(mishaps))]())
			w.traffic(pause)
		}
	}
	for end := time.Now().Add(time.Hour); len(w.db.Pending()) > 0 && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	for _, a := range w.all {
		a.exit(false)
	}
	w.work.Wait()
	w.check()
}

func (w *handlerWorld) check() {
	if len(w.db.Delivered()) != len(w.jobs) {
		w.t.Errorf("%d of %d events were delivered; held: %+v; dead: %+v", len(w.db.Delivered()), len(w.jobs), w.db.Held(), w.db.Dead())
	}
	for _, d := range w.db.Delivered() {
		if j := w.job(d.Payload); j.handled.IsZero() || d.Attempts > j.failures {
			w.t.Errorf("event %s counts as delivered after %d attempts: %+v", d.Payload, d.Attempts, j)
		}
	}
}

func (w *handlerWorld) upTo(d time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(d)))
}

func (w *handlerWorld) after(d time.Duration, do func()) {
	w.work.Go(func() {
		time.Sleep(d)
		do()
	})
}

func (w *handlerWorld) traffic(length time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(min(w.upTo(time.Second), time.Until(end))) {
		w.write("orders", w.upTo(100*time.Millisecond), 0)
	}
}

// write gives both topics the same few keys, so that they share lanes.
func (w *handlerWorld) write(topic string, takes time.Duration, failures int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := relay.Key{Topic: topic, Key: []string{"", "a", "b", "c", "d", "e", "f", "g"}[w.random.IntN(8)]}
	j := &handlerJob{key: key, previous: w.latest[key], takes: takes, failures: failures, written: time.Now()}
	if key.Key != "" {
		w.latest[key] = j
	}
	w.db.Insert(relay.Row{Key: key, Payload: fmt.Append(nil, len(w.jobs))})
	w.jobs = append(w.jobs, j)
}

func (w *handlerWorld) job(payload []byte) *handlerJob {
	n, _ := strconv.Atoi(string(payload)) // write has made it
	return w.jobs[n]
}

// handle is the application's handler.
func (w *handlerWorld) handle(e relay.Event, dead <-chan struct{}) error {
	w.mu.Lock()
	j := w.job(e.Payload)
	if j.previous != nil && j.previous.handled.IsZero() {
		w.t.Errorf("event %s has overtaken another of its key", e.Payload)
	}
	j.calls++
	fails := j.calls <= j.failures
	w.mu.Unlock()
	select {
	case <-time.After(j.takes):
	case <-dead:
		return calls.ErrGone
	}
	if fails {
		return relay.Rejected(errors.New("a bug"))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	j.handled = time.Now()
	return nil
}

func (w *handlerWorld) runRelay(ctx context.Context, c *handlerChild) {
	r, err := relay.New(relay.Config{
		Databases:      []relay.Database{{Name: "db", Store: fault.NewStore(w.db.Connect(), c.process)}},
		Brokers:        map[string]relay.Broker{"default": c},
		Targets:        map[string]relay.Target{"default": {Handler: "shop"}},
		Routes:         []relay.Route{{MaxAttempts: 10, OnFailure: relay.OnFailureDeadLetter}},
		PublishTimeout: callTimeout, DrainTimeout: callTimeout,
	})
	if err == nil {
		err = r.Run(ctx)
	}
	if err != nil {
		w.t.Error(err)
	}
}

// The mishaps return their descriptions.

func (w *handlerWorld) scaleUp() string {
	a := &handlerApp{world: w, dead: make(chan struct{}), running: map[string]bool{}, unsent: map[string]error{}}
	w.all, w.serving = append(w.all, a), append(w.serving, a)
	a.startRelay()
	return "an instance starts"
}

func (w *handlerWorld) deploy() string {
	w.serving[0].stop()
	w.serving = w.serving[1:]
	return "the oldest instance stops, and " + w.scaleUp()
}

// victim may be stopping already.
func (w *handlerWorld) victim() *handlerApp {
	living := slices.DeleteFunc(slices.Clone(w.all), (*handlerApp).isDead)
	return living[w.random.IntN(len(living))]
}

func (w *handlerWorld) killRelay() string {
	pause := w.upTo(10 * time.Second)
	w.victim().restartRelay(pause)
	return fmt.Sprint("a relay is killed, and restarts after ", pause)
}

func (w *handlerWorld) killApplication() string {
	withRelay := w.random.IntN(2) == 0
	w.victim().exit(withRelay)
	w.serving = slices.DeleteFunc(w.serving, (*handlerApp).isDead)
	return fmt.Sprintf("an instance is killed (with its relay: %t), and %s", withRelay, w.scaleUp())
}

func (w *handlerWorld) cutOffDatabase() string {
	length := w.upTo(30 * time.Second)
	if c := w.victim().relay(); c != nil {
		c.process.Use(func(fault.Call) fault.Fault { return fault.Fault{Err: errors.New("no route to host")} })
		w.after(length, func() { c.process.Use(nil) })
	}
	return fmt.Sprint("a relay loses its database for ", length)
}
