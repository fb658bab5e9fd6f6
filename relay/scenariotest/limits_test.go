package scenariotest

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// inBothModes runs a test in simulated time with lanes, and with each kind of competing claim.
func inBothModes(t *testing.T, test func(t *testing.T, mode func(*relay.Config))) {
	t.Helper()
	for name, mode := range map[string]func(*relay.Config){
		"lanes": func(*relay.Config) {}, "competing": competing(), "competing and continuing": competing(onError(relay.OnErrorContinue)),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, mode) })
		})
	}
}

func TestLimits_AnEventTooLargeIsHeldUntilTheMemoryAdmitsIt(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{})
		large := strings.Repeat("x", 2500_000)
		w.put("orders", "large", large)
		w.put("orders", "other", "small")
		stop := w.start(w.relay(mode, func(c *relay.Config) { c.Memory, c.Routes[0].OnFailure = 1<<20, relay.OnFailureDeadLetter }))
		time.Sleep(time.Minute)
		stop()
		held := w.db.Held()
		if len(held) != 1 || held[0].Attempts != 0 || len(w.broker.Log()) != 1 || !w.has("small") {
			t.Fatalf("%d held, %d sent", len(held), len(w.broker.Log()))
		}
		if cause := held[0].LastError; !strings.Contains(cause, "2500000 bytes") || !strings.Contains(cause, "relay.memory to 3MiB") {
			t.Error(cause)
		}
		defer w.start(w.relay(mode, func(c *relay.Config) { c.Memory = 3 << 20 }))()
		w.until(11*time.Second, "the large event", func() bool { return w.has(large) })
	})
}

func TestLimits_ARowBeyondAFixedLimitIsBlocked(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		w, long := newWorld(t, memory.ServerConfig{}), strings.Repeat("x", 5000)
		rows := map[string]relay.Row{"its type": {Type: long}, "its content_type": {ContentType: long}, "too deeply": {Flaw: "nested too deeply"}}
		for name, row := range rows {
			row.Key = relay.Key{Topic: "orders", Key: name}
			w.db.Insert(row)
		}
		w.put("orders", "other", "small")
		if _, err := w.relay(mode).Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if len(w.db.Held()) != len(rows) || len(w.broker.Log()) != 1 {
			t.Errorf("%d held, %d sent", len(w.db.Held()), len(w.broker.Log()))
		}
		for _, h := range w.db.Held() {
			if h.State != storeapi.HeldBlocked || !strings.Contains(h.LastError, h.Key.Key) || !strings.Contains(h.LastError, "correct the event") {
				t.Errorf("%s: %s, %s", h.Key.Key, h.State, h.LastError)
			}
		}
	})
}

// farFuture is a store whose next scheduled row is due after the longest duration.
type farFuture struct{ *memory.Store }

func (s farFuture) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	f.Next = math.MaxInt64
	return f, err
}

func TestLimits_AnEventInTheFarFutureLeavesTheRelayIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(c *relay.Config) { c.Databases[0].Store = farFuture{w.db.Connect()} })
		time.Sleep(time.Minute)
		if fetches := n.status().Counts.Fetches; fetches > 180 {
			t.Errorf("%d fetches in a minute", fetches)
		}
	})
}

func TestLimits_ATimeThatRFC3339CannotExpressIsLeftOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		store := redated{w.db.Connect(), map[string]int{"early": -44, "late": 12000}}
		for key := range store.years {
			w.put("orders", key, key)
		}
		if _, err := w.relay(func(c *relay.Config) { c.Databases[0].Store = store }).Drain(t.Context()); err != nil || len(w.broker.Log()) != 2 {
			t.Fatalf("%d sent: %v", len(w.broker.Log()), err)
		}
		for _, a := range w.broker.Log() {
			if at, ok := a.Headers["ce-time"]; ok || !a.Created.IsZero() {
				t.Errorf("%s: ce-time %q, created %v", a.Key, at, a.Created)
			}
		}
	})
}

// redated is a store whose rows were created in the year that their key stands for.
type redated struct {
	*memory.Store
	years map[string]int
}

func (s redated) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	for i, r := range f.Rows {
		f.Rows[i].Created = time.Date(s.years[r.Key.Key], 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return f, err
}

func TestCause_KeepsTheBrokersHint(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
			return relay.Permanent(relay.Hint(fmt.Errorf("%w%s", errRefused, strings.Repeat(".", 2000)), "give each event a key"))
		}})
		w.put("orders", "", "dead")
		w.put("orders", "k", "blocked")
		if _, err := w.relay(mode).Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, cause := range []string{w.db.Dead()[0].Cause, w.db.Held()[0].LastError} {
			if !strings.HasPrefix(cause, "refused") || !strings.HasSuffix(cause, "(hint: give each event a key)") || len(cause) > 1000 {
				t.Error(cause)
			}
		}
	})
}

func TestRetry_FollowsTheRoutesSchedule(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		var mu sync.Mutex
		var tries []time.Time
		w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
			mu.Lock()
			defer mu.Unlock()
			tries = append(tries, time.Now())
			return relay.Rejected(errRefused)
		}})
		w.put("orders", "k", "refused")
		stop := w.start(w.relay(mode, func(c *relay.Config) {
			c.Databases[0].PollInterval, c.Databases[0].SweepInterval, c.Lease = 2*time.Second, time.Minute, time.Minute
			c.Routes[0].Retry = relay.Retry{First: 100 * time.Second, Factor: 7.5, Longest: 80 * time.Minute}
		}))
		time.Sleep(100 * time.Minute)
		stop()
		waits := []time.Duration{100 * time.Second, 750 * time.Second, 72 * time.Minute}
		if len(tries) != len(waits)+1 {
			t.Fatalf("%d tries", len(tries))
		}
		for i, least := range waits {
			if got := tries[i+1].Sub(tries[i]); got < least || got > least+least/10+2*time.Second {
				t.Errorf("wait %d is %v, want %v", i+1, got, least)
			}
		}
	})
}

func TestRetry_IsValidated(t *testing.T) {
	t.Parallel()
	for problem, route := range map[string]relay.Route{
		"routes[0].retry.factor": {Retry: relay.Retry{Factor: 0.5}},
		"is not a number":        {Retry: relay.Retry{Factor: math.NaN()}},
		"routes[0].retry.first":  {Retry: relay.Retry{First: time.Minute, Longest: time.Second}},
		"longer than 7 days":     {Retry: relay.Retry{First: 200 * time.Hour}},
		"negative wait":          {Retry: relay.Retry{First: -1}},
		"routes[0].expire_after": {ExpireAfter: -1},
	} {
		if _, err := relay.New(relay.Config{Routes: []relay.Route{route}}); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("want %q: %v", problem, err)
		}
	}
}

func TestExpiry_AnOutageOrARefusalEndsInDeadLetters(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for name, failure := range map[string]error{"outage": relay.Unavailable(errDown), "refusal": relay.Rejected(errRefused)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
				w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error { return failure }})
				defer w.start(w.relay(mode, func(c *relay.Config) { c.Routes[0].ExpireAfter = time.Minute }))()
				w.write("orders", append(keys(3), ""), 50)
				time.Sleep(59 * time.Second)
				if n := len(w.db.Dead()); n > 0 {
					t.Errorf("%d events expired early", n)
				}
				w.put("orders", "k000", "young")
				w.until(20*time.Second, "the dead letters", func() bool { return len(w.db.Dead()) == 200 })
				for _, d := range w.db.Dead() {
					if d.Class != "expired" || !strings.Contains(d.Cause, "1m0s") || len(d.Payload) == 0 {
						t.Fatalf("%+v", d)
					}
				}
				w.broker.Configure(func(c *memory.ServerConfig) { c.Verdict = nil })
				w.db.Replay(w.db.Dead()[0].Ref)
				w.drained(40 * time.Second)
				if len(w.broker.Log()) != 2 || !w.has("young") {
					t.Errorf("accepted %q, want the young event and the replay", w.accepted())
				}
			})
		})
	}
}

func TestExpiry_CountsFromWhenAnEventIsDue(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "stale")
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Payload: []byte("scheduled"), Available: time.Now().Add(3 * time.Minute)})
		time.Sleep(2 * time.Minute)
		w.put("orders", "k", "fresh")
		defer w.start(w.relay(mode, func(c *relay.Config) { c.Routes[0].ExpireAfter = time.Minute }))()
		w.drained(2 * time.Minute)
		if got := fmt.Sprint(w.accepted()); got != "[fresh scheduled]" || len(w.db.Dead()) != 1 {
			t.Errorf("accepted %s, %d dead", got, len(w.db.Dead()))
		}
	})
}

func TestIsolation_RejectedKeysStarveNoOther(t *testing.T) {
	tier.Full(t)
	tier.CI(t)
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{PerEvent: 10 * time.Millisecond, Verdict: func(e relay.Event) error {
			if isPoison(e) {
				return relay.Rejected(errRefused)
			}
			return nil
		}})
		for _, k := range keys(400) {
			w.put("orders", k, "!")
		}
		defer w.start(w.relay(mode))()
		time.Sleep(6 * time.Second)
		for i := range 20 {
			w.put("orders", "good", fmt.Sprint(i))
			w.until(2*time.Second, "the healthy event", func() bool { return w.has(fmt.Sprint(i)) })
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		for _, h := range w.db.Held() {
			if h.Attempts < 2 {
				t.Fatalf("key %s was tried %d times", h.Key.Key, h.Attempts)
			}
		}
		w.broker.Configure(func(c *memory.ServerConfig) { c.Verdict = nil })
		w.drained(70 * time.Second)
	})
}
