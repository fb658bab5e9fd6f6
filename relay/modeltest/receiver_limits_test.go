package modeltest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// oneByOne is a [relay.Queuer] whose receiver is a function.
type oneByOne func(context.Context) error

func (oneByOne) Concurrency() int            { return 32 }
func (oneByOne) Close(context.Context) error { return nil }

func (send oneByOne) Publish(ctx context.Context, events []relay.Event) (errs []error) {
	for range events {
		errs = append(errs, send(ctx))
	}
	return errs
}

// sendBacklog lets a relay work on a backlog for some time, and returns how many events are left.
func sendBacklog(t *testing.T, to oneByOne, events, keys int, lasts time.Duration) int {
	db, rows := memory.New(memory.Config{Name: "db"}), make([]relay.Row, events)
	for i := range rows {
		rows[i] = relay.Row{Key: relay.Key{Topic: "t", Key: fmt.Sprint(i % keys)}, Payload: []byte("1")}
	}
	db.Insert(rows...)
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: db.Connect()}}, Brokers: map[string]relay.Broker{"default": to},
		Routes: []relay.Route{{Format: "raw"}}, PublishTimeout: 15 * time.Second, Lease: 30 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), lasts)
	defer cancel()
	if err := r.Run(ctx); err != nil {
		t.Error(err)
	}
	return len(db.Pending())
}

// tokenBucket is a receiver with a rate limit. Its fields are exported for setFields.
type tokenBucket struct {
	Rate, Burst float64
	Keys        int
	RetryAfter  time.Duration
}

// measure returns the requests for each accepted event, and the share of the rate that was used.
func (b tokenBucket) measure(t *testing.T) (each, busy float64) {
	const lasts = 40 * time.Second
	var mu sync.Mutex
	var requests, accepted float64
	tokens, filled := b.Burst, time.Now()
	sendBacklog(t, func(context.Context) error {
		time.Sleep(time.Millisecond)
		mu.Lock()
		defer mu.Unlock()
		requests++
		tokens, filled = min(tokens+time.Since(filled).Seconds()*b.Rate, b.Burst), time.Now()
		if tokens < 1 {
			return relay.RetryAfter(status503.err(), b.RetryAfter)
		}
		tokens, accepted = tokens-1, accepted+1
		return nil
	}, max(b.Keys, int(1.5*b.Rate*lasts.Seconds())), b.Keys, lasts)
	return requests / accepted, accepted / b.Rate / lasts.Seconds()
}

func (b tokenBucket) run(t *testing.T) {
	each, busy := b.measure(t)
	t.Logf("%s: %.2f requests for each event, %.0f %% busy", setFields(b), each, 100*busy)
	if each > 2.5 {
		slow(t, "requests: %.2f for each accepted event, want at most 2.5", each)
	}
	if busy < 0.8 {
		slow(t, "rate: the receiver is %.0f %% busy, want 80 %%", 100*busy)
	}
}

func TestReceiver_ARateLimitIsNeitherFloodedNorIdle(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, rate := range []float64{2, 20, 200} {
		for _, keys := range []int{10, 10000} {
			for _, asks := range []time.Duration{0, time.Second} {
				b := tokenBucket{Rate: rate, Burst: rate, Keys: keys, RetryAfter: asks}
				t.Run(setFields(b), func(t *testing.T) {
					if rate > 20 {
						tier.Full(t)
					}
					t.Parallel()
					synctest.Test(t, b.run)
				})
			}
		}
	}
}

// If the few tokens all went to first tries, no refused event would pass, and the pace would be suspended.
// The jitter of the retries decides that, so it shows in a share of the runs.
func TestReceiver_RetriesGetTheirShareOfARateLimit(t *testing.T) {
	t.Parallel()
	tokenBucket{Rate: 2, Burst: 10, Keys: 200, RetryAfter: time.Second}.seldomFlooded(t, 20, 2)
}

// seldomFlooded allows some of the runs to exceed the limit, because the retries have a jitter.
func (b tokenBucket) seldomFlooded(t *testing.T, runs, allowed int) {
	var flooded []float64
	for range runs {
		synctest.Test(t, func(t *testing.T) {
			if each, _ := b.measure(t); each > 2.5 {
				flooded = append(flooded, each)
			}
		})
	}
	if len(flooded) > allowed {
		t.Errorf("%s: %d of %d runs had more than 2.5 requests for each accepted event: %.1f", setFields(b), len(flooded), runs, flooded)
	}
}

// A bucket refills during a Retry-After, so it then accepts many requests in a row.
func TestReceiver_ABurstAfterAWaitIsNotTakenForAHigherRate(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	tokenBucket{Rate: 50, Burst: 250, Keys: 200, RetryAfter: 2 * time.Second}.seldomFlooded(t, 3, 0)
	tokenBucket{Rate: 2, Burst: 10, Keys: 2000, RetryAfter: 2 * time.Second}.seldomFlooded(t, 30, 1)
}

// slowRefuser takes one request at a time, and needs a while to refuse the events without a payload.
type slowRefuser struct{ oneByOne }

func (slowRefuser) Concurrency() int { return 1 }

func (slowRefuser) Publish(_ context.Context, events []relay.Event) []error {
	if len(events[0].Payload) > 0 {
		return []error{nil}
	}
	time.Sleep(200 * time.Millisecond)
	return []error{status503.err()}
}

// The gaps of the pace are tiny beside such answers, so the time before a suspension is long.
func TestReceiver_RetriesLeaveTurnsToFirstTriesBeforeASuspension(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const refused = 100
		db := memory.New(memory.Config{Name: "db"})
		for i := range refused {
			db.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: fmt.Sprint(i)}})
		}
		r, err := relay.New(relay.Config{
			Databases: []relay.Database{{Name: "db", Store: db.Connect()}}, Brokers: map[string]relay.Broker{"default": slowRefuser{}},
			Routes: []relay.Route{{Format: "raw"}},
		})
		testutil.Must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { _ = r.Run(ctx) })
		for began := time.Now(); ctx.Err() == nil; time.Sleep(400 * time.Millisecond) {
			db.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: fmt.Sprint(time.Now())}, Payload: []byte("1")})
			if waiting := len(db.Pending()) - refused; waiting > 6 && time.Since(began) > 3*time.Minute { // after the refused events' first tries
				t.Fatalf("%d healthy events wait after %v", waiting, time.Since(began))
			}
		}
	})
}

func TestReceiver_DrawnRateLimits(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	eachSeed(t, tier.Scale(4, 200), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 31))
		rate := float64(2 + r.IntN(oneOf(r, 5, 50)))
		b := tokenBucket{Rate: rate, Burst: rate * oneOf(r, 1.0, 2, 5), Keys: oneOf(r, 10, 200, 2000, 2000+r.IntN(6000)), RetryAfter: oneOf(r, 0, time.Second, 2*time.Second)}
		// A receiver that asks for a longer wait than its bucket takes to fill is idle with any sender that obeys.
		b.Burst = max(b.Burst, rate*b.RetryAfter.Seconds())
		b.run(t)
	})
}

// A request that times out in the receiver's queue is still handled, and then sent again.
func TestReceiver_ThatQueuesItsRequestsGetsEachOnce(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(4, 200), func(t *testing.T, seed uint64) {
		const events = 200
		each := time.Duration(500+rand.New(rand.NewPCG(seed, 37)).IntN(2000)) * time.Millisecond
		var mu sync.Mutex
		requests, free := 0, time.Now()
		left := sendBacklog(t, func(ctx context.Context) error {
			mu.Lock()
			requests, free = requests+1, later(free, time.Now()).Add(each)
			answer := time.After(time.Until(free))
			mu.Unlock()
			select {
			case <-answer:
				return nil
			case <-time.After(relay.RequestTimeout(ctx)):
				return context.DeadlineExceeded
			}
		}, events, events, events*each*11/10)
		if requests != events || left > 0 {
			t.Errorf("duplicate: %d requests of %v for %d events, of which %d are left", requests, each, events, left)
		}
	})
}
