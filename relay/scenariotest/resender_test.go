package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// inboxServer applies each event once, and fails the test if one comes before its turn.
type inboxServer struct {
	t    *testing.T
	name string

	mu      sync.Mutex
	next    map[string]int // by key
	refuses string         // a payload
	lenient bool           // it accepts gaps
	fault   error          // for every event
	calls   int
}

// promoted returns a standby that has all that the server has now.
func (s *inboxServer) promoted(name string) *inboxServer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &inboxServer{t: s.t, name: name, next: maps.Clone(s.next)}
}

func (s *inboxServer) apply(e relay.Event) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var n int
	_, err := fmt.Sscanf(string(e.Payload), e.Key+" %d", &n)
	switch s.calls++; {
	case s.fault != nil:
		return s.fault
	case err != nil || string(e.Payload) == s.refuses:
		return relay.Rejected(errors.New("refused"))
	case n > s.next[e.Key] && !s.lenient:
		s.t.Errorf("%s got %q before number %d", s.name, e.Payload, s.next[e.Key])
	}
	s.next[e.Key] = max(s.next[e.Key], n+1)
	return nil
}

func (s *inboxServer) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *inboxServer) want(keys []string, n int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		if s.next[k] != n {
			s.t.Fatalf("%s has %d events of key %s, want %d", s.name, s.next[k], k, n)
		}
	}
}

// inboxClient is one relay's broker. Its connections stay where they are until a check moves them.
type inboxClient struct {
	name, connected atomic.Pointer[inboxServer]
	dead            atomic.Bool
	checks          atomic.Int64
	delay           time.Duration
}

var errDead = relay.Unavailable(errors.New("the process is dead"))

func (c *inboxClient) Publish(ctx context.Context, events []relay.Event) []error {
	time.Sleep(time.Millisecond + c.delay)
	switch s := c.connected.Load(); {
	case c.dead.Load():
		return []error{errDead}
	case s.name != relay.SiteOf(ctx):
		return []error{relay.Unavailable(relay.ErrOtherSite)}
	default:
		return []error{s.apply(events[0])}
	}
}

func (c *inboxClient) Locate(context.Context) (relay.Site, error) {
	if c.checks.Add(1); c.dead.Load() {
		return relay.Site{}, errDead
	}
	s := c.name.Load()
	c.connected.Store(s)
	return relay.Site{ID: s.name, Name: s.name}, nil
}

func (*inboxClient) Moves() bool                 { return true }
func (*inboxClient) Concurrency() int            { return 8 }
func (*inboxClient) Close(context.Context) error { return nil }

// inboxWorld is an outbox whose events go to the server blue at first.
type inboxWorld struct {
	*world
	blue    *inboxServer
	written int
	log     testutil.Buffer
}

type inboxRelay struct {
	*inboxClient
	store *memory.Store
	stop  func()
}

func newInboxWorld(t *testing.T, cfg memory.Config) *inboxWorld {
	w := newWorld(t, memory.ServerConfig{})
	w.db = memory.New(cfg)
	return &inboxWorld{world: w, blue: &inboxServer{t: t, name: "blue", next: map[string]int{}}}
}

func (w *inboxWorld) assemble(s *inboxServer, change ...func(*relay.Config)) (*relay.Relay, *inboxRelay) {
	n := &inboxRelay{inboxClient: &inboxClient{}, store: w.db.Connect()}
	n.name.Store(s)
	return w.relay(append([]func(*relay.Config){func(c *relay.Config) {
		c.Databases[0].Store, c.Brokers["default"], c.Logger = n.store, n.inboxClient, w.log.Logger()
	}}, change...)...), n
}

func (w *inboxWorld) run(s *inboxServer, change ...func(*relay.Config)) *inboxRelay {
	r, n := w.assemble(s, change...)
	n.stop = w.start(r)
	return n
}

func (n *inboxRelay) crash() {
	n.dead.Store(true)
	_ = n.store.Close()
	n.stop()
}

// add writes the next n events of each key.
func (w *inboxWorld) add(keys []string, n int) {
	for range n {
		for _, k := range keys {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: k}, Payload: fmt.Appendf(nil, "%s %d", k, w.written)})
		}
		w.written++
	}
}

func (w *inboxWorld) deliver(keys []string, n int) {
	w.t.Helper()
	w.add(keys, n)
	w.drained(time.Minute)
}

func (w *inboxWorld) gaps() []operate.Gap {
	gaps, err := operate.Gaps(w.t.Context(), w.db.OperatorBackend())
	testutil.Must(w.t, err)
	return gaps
}

func TestResender_TheNextRelaySendsWhatTheOldServerAccepted(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	competing := func(c *relay.Config) { c.Databases[0].Claim, c.Databases[0].Batch = relay.ClaimCompeting, 1 }
	for name, test := range map[string]struct {
		end    func(*inboxRelay)
		change []func(*relay.Config)
		keys   int
		events int
	}{
		"after a crash":         {(*inboxRelay).crash, nil, 5, 5},
		"after a stop":          {func(n *inboxRelay) { n.stop() }, nil, 5, 5},
		"with competing claims": {(*inboxRelay).crash, []func(*relay.Config){competing}, 2, 2},
		"many events":           {(*inboxRelay).crash, nil, 250, tier.Scale(84, 800)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, keys := newInboxWorld(t, memory.Config{}), keys(test.keys)
				first := w.run(w.blue, test.change...)
				w.deliver(keys, 1)
				green := w.blue.promoted("green")
				w.deliver(keys, test.events)
				test.end(first)
				time.Sleep(time.Hour)
				w.add(keys, 1)
				w.run(green, test.change...)
				w.drained(5 * time.Minute)
				if green.want(keys, w.written); len(w.gaps()) > 0 {
					t.Errorf("gaps: %+v", w.gaps())
				}
			})
		})
	}
}

func TestResender_ADrainWithoutEventsCatchesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		green := w.blue.promoted("green")
		w.add(keys(3), 4)
		for _, s := range []*inboxServer{w.blue, green} {
			r, _ := w.assemble(s)
			_, err := r.Drain(t.Context())
			testutil.Must(t, err)
			s.want(keys(3), 4)
		}
	})
}

func TestResender_ADrainOutlastsALongCatchUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		green := w.blue.promoted("green")
		w.add(keys(1), 200)
		for _, s := range []*inboxServer{w.blue, green} {
			w.add(keys(1), 1)
			r, n := w.assemble(s)
			if s == green {
				n.delay = 2 * time.Second
			}
			_, err := r.Drain(t.Context())
			testutil.Must(t, err)
			s.want(keys(1), w.written)
		}
	})
}

func TestResender_WaitsForOutcomesThatHaveNotCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		w := newInboxWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Settle" && stalled.Load() {
				return errors.New("locked")
			}
			return nil
		}})
		green, n := w.blue.promoted("green"), w.run(w.blue)
		w.deliver(keys(3), 1)
		stalled.Store(true)
		w.add(keys(3), 2)
		time.Sleep(time.Second)
		w.blue.want(keys(3), 3)
		n.name.Store(green)
		n.connected.Store(green) // as behind a pooler
		w.add(keys(3), 2)
		time.Sleep(3 * time.Second)
		stalled.Store(false)
		w.drained(time.Minute)
		green.want(keys(3), 5)
	})
}

// lateInbox applies an event at once, and answers when a channel is closed.
type lateInbox struct {
	*inboxClient
	payload         string
	applied, answer chan struct{}
}

func (l lateInbox) Publish(ctx context.Context, events []relay.Event) []error {
	errs := l.inboxClient.Publish(ctx, events)
	if string(events[0].Payload) == l.payload && relay.SiteOf(ctx) == "blue" {
		close(l.applied)
		<-l.answer
	}
	return errs
}

// The history lacks the events of a claim until it commits, so the next of their key would pass them.
func TestResender_ACatchUpWaitsForAnOpenClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, keys := newInboxWorld(t, memory.Config{}), []string{"a"}
		late := lateInbox{payload: "a 1", applied: make(chan struct{}), answer: make(chan struct{})}
		green := w.blue.promoted("green")
		n := w.run(w.blue, func(c *relay.Config) {
			late.inboxClient = c.Brokers["default"].(*inboxClient)
			c.Databases[0].Claim, c.Brokers["default"] = relay.ClaimCompeting, late
		})
		w.deliver(keys, 1)
		w.add(keys, 1)
		<-late.applied
		n.name.Store(green)
		time.Sleep(6 * time.Second) // a round finds the new server
		if n.connected.Load() != green {
			t.Error("no check has found the new server while the claim is open")
		}
		close(late.answer)
		w.deliver(keys, 1)
		green.want(keys, 3)
	})
}

// The second relay repeats the first one's spans while their last events are not in the history.
func TestResender_CoversOutcomesThatCommitAfterAnotherRelaysRepetition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		w := newInboxWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Settle" && stalled.Load() {
				return errors.New("locked")
			}
			return nil
		}})
		green, first := w.blue.promoted("green"), w.run(w.blue)
		w.deliver(keys(1), 1)
		stalled.Store(true)
		w.add(keys(1), 2)
		time.Sleep(time.Second)
		w.blue.want(keys(1), 3)
		first.name.Store(green)
		w.run(green)
		time.Sleep(3 * time.Minute)
		stalled.Store(false)
		w.drained(time.Minute)
		time.Sleep(time.Minute)
		green.want(keys(1), 3)
	})
}

// No new event waits, so nothing else would show that the new server lacks events.
func TestResender_ARepetitionThatKeepsFailingIsAGap(t *testing.T) {
	t.Parallel()
	for _, cure := range []string{"fixed", "acknowledged"} {
		t.Run(cure, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newInboxWorld(t, memory.Config{})
				green := w.blue.promoted("green")
				green.fault = errclass.Misconfigured(errors.New("no such function"))
				r, n := w.assemble(w.blue)
				w.start(r)
				w.deliver(keys(2), 2)
				n.name.Store(green)
				time.Sleep(time.Minute)
				if g := w.gaps(); len(g) != 1 || !g[0].Retried || !strings.Contains(g[0].Cause, "no such function") {
					t.Fatalf("gaps %+v", g)
				}
				if n := r.Status(t.Context()).Databases[0].InboxGaps; n != 1 {
					t.Errorf("the relay's status has %d gaps", n)
				}
				want := 2
				if cure == "fixed" {
					green.with(func() { green.fault = nil })
				} else {
					want = 0
					_, err := operate.New(w.db.OperatorBackend(), false).Acknowledge(t.Context(), "default", operate.Actor{Name: "me"})
					testutil.Must(t, err)
				}
				time.Sleep(time.Minute)
				if green.want(keys(2), want); len(w.gaps()) > 0 || r.Status(t.Context()).Databases[0].InboxGaps > 0 {
					t.Errorf("gaps %+v", w.gaps())
				}
			})
		})
	}
}

func TestResender_CoversARelayThatDiesOnTheOldServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, keys := newInboxWorld(t, memory.Config{}), keys(40)
		early, late := w.run(w.blue), w.run(w.blue)
		time.Sleep(30 * time.Second)
		w.deliver(keys, 1)
		green := w.blue.promoted("green")
		early.name.Store(green)
		for range 20 {
			w.deliver(keys, 1)
			time.Sleep(time.Second)
		}
		w.deliver(keys, 1)
		late.crash()
		w.deliver(keys, 1)
		green.want(keys, w.written)
	})
}

func TestResender_LeavesAnIdleDestinationAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		n := w.run(w.blue)
		if time.Sleep(5 * time.Minute); n.checks.Load() != 0 {
			t.Errorf("%d checks before the first event", n.checks.Load())
		}
		green := w.blue.promoted("green")
		w.deliver(keys(2), 2)
		time.Sleep(55 * time.Second)
		n.name.Store(green)
		time.Sleep(2 * time.Minute)
		green.want(keys(2), 2)

		checks, next := n.checks.Load(), green.promoted("next")
		n.name.Store(next)
		if time.Sleep(5 * time.Minute); n.checks.Load() != checks {
			t.Errorf("%d checks after all was confirmed", n.checks.Load()-checks)
		}
		n.connected.Store(next)
		w.deliver(keys(2), 1)
		if next.want(keys(2), 3); next.calls != 2 || strings.Contains(w.log.String(), "WARN") {
			t.Errorf("%d calls for two events, and the log:\n%s", next.calls, w.log.String())
		}
	})
}

func TestResender_ReportsThePeriodThatItCannotRepeat(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cfg   memory.Config
		route relay.Route
	}{
		"retention": {cfg: memory.Config{Retention: time.Minute}},
		"query":     {route: relay.Route{Resolve: "query"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, route := newInboxWorld(t, test.cfg), func(c *relay.Config) { c.Routes[0] = test.route }
				green, first := w.blue.promoted("green"), w.run(w.blue, route)
				green.lenient = true
				began := time.Now()
				w.deliver(keys(2), 2)
				ended := time.Now()
				first.crash()
				time.Sleep(time.Hour)
				second := w.run(green, route)
				w.deliver(keys(2), 1)
				time.Sleep(3 * time.Minute)
				second.stop()
				if g := w.gaps(); len(g) != 1 || g[0].Server != "blue" || g[0].From.Before(began) || g[0].From.After(ended) ||
					g[0].Until.Before(ended) || g[0].Until.Sub(ended) > 20*time.Second || !strings.Contains(g[0].Cause, name) {
					t.Fatalf("gaps %+v, want one from %v to %v", g, began, ended)
				}
				r, _ := w.assemble(green, route)
				w.add(keys(2), 1)
				if _, err := r.Drain(t.Context()); err != nil || len(w.gaps()) != 1 {
					t.Errorf("a Drain of other events: %v, and gaps %+v", err, w.gaps())
				}
				_, err := operate.New(w.db.OperatorBackend(), false).Acknowledge(t.Context(), "default", operate.Actor{Name: "me"})
				if err != nil || len(w.gaps()) > 0 {
					t.Errorf("gaps %+v after they were acknowledged: %v", w.gaps(), err)
				}
			})
		})
	}
}

func TestResender_ADrainFailsForAGapWithItsOwnEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		r, n := w.assemble(w.blue, func(c *relay.Config) { c.Routes[0] = relay.Route{Resolve: "query"} })
		green := w.blue.promoted("green")
		green.lenient, n.delay = true, time.Second
		w.add(keys(1), 4)
		time.AfterFunc(2500*time.Millisecond, func() { n.name.Store(green) })
		if _, err := r.Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "blue has accepted") {
			t.Errorf("%v, with gaps %+v", err, w.gaps())
		}
	})
}

func TestResender_ARefusedEventHoldsOnlyItsKey(t *testing.T) {
	t.Parallel()
	for _, cure := range []string{"fixed", "acknowledged"} {
		t.Run(cure, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, both := newInboxWorld(t, memory.Config{}), []string{"good", "bad"}
				green := w.blue.promoted("green")
				green.refuses = "bad 1"
				n := w.run(w.blue, func(c *relay.Config) { c.Routes[0].MaxAttempts, c.Routes[0].OnFailure = 1, relay.OnFailureDeadLetter })
				w.deliver(both, 3)
				n.name.Store(green)
				time.Sleep(10 * time.Second)
				w.add(both, 1)
				time.Sleep(3 * time.Minute)
				green.want(both[:1], 4)
				if green.want(both[1:], 1); len(w.db.Dead()) > 0 || len(w.gaps()) != 1 || !w.gaps()[0].Retried {
					t.Fatalf("%d dead letters, gaps %+v", len(w.db.Dead()), w.gaps())
				}
				if cure == "fixed" {
					green.with(func() { green.refuses = "" })
				} else {
					green.with(func() { green.lenient = true })
					_, err := operate.New(w.db.OperatorBackend(), false).Acknowledge(t.Context(), "default", operate.Actor{Name: "me"})
					testutil.Must(t, err)
				}
				w.drained(10 * time.Minute)
				if green.want(both, 4); len(w.gaps()) > 0 {
					t.Errorf("gaps %+v", w.gaps())
				}
			})
		})
	}
}

func TestResender_SendsNothingThatIsNotOnRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var failure atomic.Pointer[error]
		w := newInboxWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Update" {
				return *failure.Load()
			}
			return nil
		}})
		failure.Store(new(errors.New("locked")))
		w.run(w.blue)
		w.add(keys(2), 2)
		time.Sleep(time.Minute)
		w.blue.want(keys(2), 0)

		failure.Store(&errors.ErrUnsupported) // old tables, or an old role
		w.drained(5 * time.Minute)
		if n := strings.Count(w.log.String(), "no checkpoint"); n != 1 {
			t.Errorf("%d warnings in:\n%s", n, w.log.String())
		}
	})
}
