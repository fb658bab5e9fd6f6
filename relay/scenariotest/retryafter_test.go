package scenariotest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// limiter is a receiver that answers some requests with Retry-After. Each payload is another.
type limiter struct {
	*world
	asks time.Duration

	mu       sync.Mutex
	limits   func(relay.Event) bool
	refused  map[string][]time.Time
	accepted map[string]time.Time
	written  int
}

// withLimiter runs a test in each claim mode, with a broker that takes batches and one that takes single events.
func withLimiter(t *testing.T, name string, asks time.Duration, test func(l *limiter, options ...func(*relay.Config))) {
	for _, single := range []bool{false, true} {
		inEachClaimMode(t, fmt.Sprint(name, "/single=", single), 1, func(_ *testing.T, w *world, mode func(*relay.Config)) {
			l := newLimiter(w, asks)
			test(l, mode, func(c *relay.Config) {
				if single {
					w.queuer(c)
				}
			})
		})
	}
}

func newLimiter(w *world, asks time.Duration) *limiter {
	l := &limiter{world: w, asks: asks, refused: map[string][]time.Time{}, accepted: map[string]time.Time{}}
	w.broker.Configure(func(c *memory.ServerConfig) { c.Verdict, c.PerCall = l.answer, 5*time.Millisecond })
	return l
}

func (l *limiter) answer(e relay.Event) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := string(e.Payload)
	if l.limits == nil || !l.limits(e) {
		l.accepted[name] = time.Now()
		return nil
	}
	l.refused[name] = append(l.refused[name], time.Now())
	return relay.RetryAfter(brokerapi.ReceiverDown(errors.New("answered 429")), l.asks)
}

func (l *limiter) limit(limits func(relay.Event) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limits = limits
}

func everyEvent(relay.Event) bool { return true }

// traffic writes ten events a second, each of a new key, and returns when each was written.
func (l *limiter) traffic(d time.Duration) map[string]time.Time {
	written := map[string]time.Time{}
	for range d / (100 * time.Millisecond) {
		l.written++
		name := fmt.Sprint("healthy ", l.written)
		l.put("orders", name, name)
		written[name] = time.Now()
		time.Sleep(100 * time.Millisecond)
	}
	return written
}

// prompt writes traffic, and fails if an event that was not limited itself waits for 5 s.
func (l *limiter) prompt(d time.Duration) {
	l.t.Helper()
	written := l.traffic(d)
	time.Sleep(5 * time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	late := 0
	for name, at := range written {
		if accepted, ok := l.accepted[name]; l.refused[name] == nil && (!ok || accepted.Sub(at) >= 5*time.Second) {
			late++
		}
	}
	if late > 0 {
		l.t.Errorf("%d of %d healthy events waited for 5 s", late, len(written))
	}
}

// tries returns when an event was sent.
func (l *limiter) tries(name string) []time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	tries := slices.Clone(l.refused[name])
	if at, ok := l.accepted[name]; ok {
		tries = append(tries, at)
	}
	return tries
}

// patient fails if an event was tried sooner than it was asked to.
func (l *limiter) patient() {
	l.t.Helper()
	for _, name := range l.limited() {
		tries := l.tries(name)
		for i := 1; i < len(tries); i++ {
			if gap := tries[i].Sub(tries[i-1]); gap < l.asks {
				l.t.Fatalf("%q was tried again after %v, and was asked to wait %v", name, gap, l.asks)
			}
		}
	}
	l.noAttempts()
}

func (l *limiter) limited() (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range l.refused {
		names = append(names, name)
	}
	return names
}

func TestRetryAfter_DelaysOnlyTheLimitedKeys(t *testing.T) {
	tier.Full(t)
	tier.CI(t)
	t.Parallel()
	for _, asks := range []time.Duration{10 * time.Second, time.Hour} {
		withLimiter(t, fmt.Sprint(asks), asks, func(l *limiter, options ...func(*relay.Config)) {
			defer l.start(l.relay(options...))()
			l.limit(isPoison)
			l.traffic(2 * time.Second)
			l.put("orders", "greedy", "!greedy")
			l.prompt(10 * time.Second)
			for _, key := range keys(160) {
				l.put("orders", key, "!"+key)
			}
			l.prompt(30 * time.Second)
			if n := len(l.limited()); n != 161 {
				l.t.Errorf("%d of 161 limited events were tried", n)
			}
			l.patient()
		})
	}
}

func TestRetryAfter_AtAQuietDestinationOnlyTheFirstAnswerPausesIt(t *testing.T) {
	t.Parallel()
	withLimiter(t, "", 10*time.Second, func(l *limiter, options ...func(*relay.Config)) {
		l.limit(isPoison)
		l.put("orders", "greedy", "!greedy")
		defer l.start(l.relay(options...))()
		time.Sleep(time.Second)
		l.traffic(time.Second)
		time.Sleep(12 * time.Second)
		for range 8 {
			l.prompt(100 * time.Millisecond)
		}
		if n := len(l.tries("!greedy")); n < 4 {
			l.t.Errorf("%d tries in 50 s", n)
		}
		l.patient()
	})
}

func TestRetryAfter_OfOneInstanceInThreeDelaysOnlyItsEvents(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	withLimiter(t, "", 10*time.Second, func(l *limiter, options ...func(*relay.Config)) {
		defer l.start(l.relay(options...))()
		l.traffic(2 * time.Second)
		requests, random := 0, rand.New(rand.NewPCG(1, 2))
		// Before any evidence, a few refusals in a row would be an outage. That lasts for a time and
		// not for a number of requests, because the first answer may pause the destination.
		l.limit(func(relay.Event) bool { requests++; return requests%3 == 0 })
		l.traffic(15 * time.Second)
		l.limit(func(relay.Event) bool { return random.IntN(3) == 0 })
		l.prompt(30 * time.Second)
		l.drained(5 * time.Minute)
		l.patient()
	})
}

func TestRetryAfter_ForEverythingLeavesTheDestinationAlone(t *testing.T) {
	t.Parallel()
	// The first wait begins once probes have shown that it is meant for all.
	for before, within := range map[string]time.Duration{"busy": 2 * time.Second, "selective": 8 * time.Second} {
		withLimiter(t, before, time.Minute, func(l *limiter, options ...func(*relay.Config)) {
			defer l.start(l.relay(options...))()
			l.limit(isPoison)
			if l.traffic(2 * time.Second); before == "selective" {
				l.put("orders", "greedy", "!greedy")
				l.traffic(2 * time.Second)
			}
			l.limit(everyEvent)
			began := time.Now()
			l.traffic(20 * time.Second)
			l.limit(nil)
			time.Sleep(39 * time.Second)
			for i := range l.written {
				for _, at := range l.tries(fmt.Sprint("healthy ", i+1)) {
					if at.Sub(began) > within {
						l.t.Fatalf("a request %v after the limit began", at.Sub(began))
					}
				}
			}
			l.drained(30 * time.Second)
			l.patient()
		})
	}
}

func TestRetryAfter_ALongWaitOfOneEventOutlastsItsRelay(t *testing.T) {
	t.Parallel()
	withLimiter(t, "", 3*time.Minute, func(l *limiter, options ...func(*relay.Config)) {
		stop := l.start(l.relay(options...))
		l.limit(isPoison)
		l.traffic(2 * time.Second)
		l.put("orders", "greedy", "!greedy")
		l.traffic(2 * time.Second)
		stop()
		l.limit(nil)
		defer l.start(l.relay(options...))()
		l.drained(3*time.Minute + 2*time.Second)
		l.patient()
	})
}

func TestRetryAfter_ALongWaitOfOneEventIsShownAndCanBeEnded(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"retry", "expiry"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := newLimiter(newWorld(t, memory.ServerConfig{}), time.Hour)
				defer l.start(l.relay(func(c *relay.Config) { c.Routes[0].ExpireAfter = 100 * time.Second }))()
				l.limit(isPoison)
				l.traffic(2 * time.Second)
				row := l.put("orders", "greedy", "!greedy")
				l.traffic(2 * time.Second)
				time.Sleep(40 * time.Second)
				l.limit(nil)
				l.explains(row, "next try in 59m1", "postrider retry --id")
				if end == "expiry" {
					l.drained(time.Minute)
					if dead, tries := l.db.Dead(), l.tries("!greedy"); len(dead) != 1 || len(tries) != 1 {
						t.Errorf("%d dead letters after %d tries", len(dead), len(tries))
					}
					return
				}
				o := operate.New(l.db.OperatorBackend(), false)
				plan, err := o.Plan(t.Context(), operate.Retry, operate.Filter{Key: "greedy"})
				testutil.Must(t, err)
				op, err := o.Start(t.Context(), plan, operator)
				testutil.Must(t, err)
				_, err = o.Run(t.Context(), op.ID, operator, operate.Pace{})
				testutil.Must(t, err)
				l.until(5*time.Second, "the retried event", func() bool { return l.has("!greedy") })
			})
		})
	}
}

var operator = operate.Actor{Name: "operator"}

// explains fails unless the reasons why a row waits contain the texts.
func (w *world) explains(row relay.Row, texts ...string) {
	w.t.Helper()
	o := inspect.Outbox{Backend: w.db.OperatorBackend()}
	found, err := o.Find(w.t.Context(), row.EventID.String())
	testutil.Must(w.t, err)
	reasons, err := o.Why(w.t.Context(), found[0], nil)
	testutil.Must(w.t, err)
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(reasons), text) {
			w.t.Errorf("%q is not in %v", text, reasons)
		}
	}
}

func TestRetryAfter_ADrainDoesNotWaitForOneEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(newWorld(t, memory.ServerConfig{}), 20*time.Second)
		l.limit(isPoison)
		l.write("orders", keys(50), 1)
		l.put("orders", "greedy", "!greedy")
		l.write("orders", []string{"last"}, 50)
		began := time.Now()
		_, _ = l.relay(l.queuer).Drain(t.Context()) // it reports the event that is left
		if left := len(l.db.Pending()); left != 1 || time.Since(began) > 5*time.Second {
			t.Errorf("%d events are left after %v", left, time.Since(began))
		}
	})
}
