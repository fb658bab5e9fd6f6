package scenariotest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func tails(c *relay.Config) { c.Databases[0].Read = relay.ReadTail }

// noSweeps leaves to the stream what a sweep would make good.
func noSweeps(c *relay.Config) { c.Databases[0].SweepInterval = time.Hour }

// tailing starts a relay that tails, and lets it come to rest.
func (w *world) tailing(plan fault.Plan, change ...func(*relay.Config)) *node {
	n := w.node(plan, append(change, tails)...)
	time.Sleep(5 * time.Second)
	return n
}

// expect lets a second pass, and compares what the broker has accepted.
func (w *world) expect(payloads ...string) {
	w.t.Helper()
	time.Sleep(time.Second)
	if got := w.accepted(); !slices.Equal(got, payloads) {
		w.t.Fatalf("accepted %q, want %q", got, payloads)
	}
}

// logged begins a transaction of key k whose commit is in the log and not visible.
func (w *world) logged(payload string) *memory.Tx {
	tx := w.db.Begin()
	tx.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: "k"}, Payload: []byte(payload)})
	tx.Log()
	return tx
}

func TestTail_EventsLeaveAtOnceAndTheTableIsOnlySwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.tailing(nil)
		time.Sleep(time.Microsecond) // no event at the moment of a sweep
		before := n.status().Counts
		for i := range 500 {
			w.put("t", "k", fmt.Sprint("k ", i))
			if synctest.Wait(); len(w.broker.Log()) != i+1 {
				t.Fatalf("event %d waits for a timer", i)
			}
			time.Sleep(20 * time.Millisecond)
		}
		w.check([]string{"k"}, 500)
		if s := n.status(); s.Read != "tail" || s.Counts.Tailed != 500 || s.Counts.Fetches-before.Fetches != 5 {
			t.Errorf("read %q, %d events from the stream, %d fetches in 10 s", s.Read, s.Counts.Tailed, s.Counts.Fetches-before.Fetches)
		}
	})
}

func TestTail_ACommitThatIsNotVisibleIsNeitherSentNorOvertaken(t *testing.T) {
	for name, meanwhile := range map[string]func(*memory.Database){
		"in the stream":         func(*memory.Database) {},
		"dropped for room":      (*memory.Database).Overflow,
		"older than the stream": (*memory.Database).HangUp,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.tailing(nil, noSweeps)
				tx := w.logged("first")
				meanwhile(w.db.Database)
				w.put("t", "other", "other")
				time.Sleep(time.Minute)
				w.expect("other")
				_ = tx.Commit()
				w.put("t", "k", "second")
				w.expect("other", "first", "second")

				tx = w.logged("last") // nothing rings behind it
				meanwhile(w.db.Database)
				time.Sleep(time.Minute)
				_ = tx.Commit()
				w.expect("other", "first", "second", "last")
			})
		})
	}
}

func TestTail_RetriesAndScheduledEventsNeedNoSweep(t *testing.T) {
	for _, key := range []string{"k", ""} {
		synctest.Test(t, func(t *testing.T) {
			var refused atomic.Bool
			w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
				if !refused.Swap(true) {
					return relay.Rejected(errRefused)
				}
				return nil
			}})
			w.tailing(nil, noSweeps)
			w.put("t", key, "refused once")
			time.Sleep(time.Second)
			w.expect("refused once")
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: key}, Payload: []byte("scheduled"), Available: time.Now().Add(1500 * time.Millisecond)})
			w.expect("refused once")
			w.expect("refused once", "scheduled")
		})
	}
}

func TestTail_WhatWaitedForADestinationIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
			if down.Load() {
				return relay.Unavailable(errDown)
			}
			return nil
		}})
		n := w.tailing(nil, noSweeps)
		for i := range 300 {
			down.Store(i%100 < 30)
			w.put("t", "k", fmt.Sprint("k ", i))
			time.Sleep(100 * time.Millisecond)
		}
		w.drained(time.Minute)
		w.check([]string{"k"}, 300)
		if starts := n.status().Counts.TailStarts; starts != 1 {
			t.Errorf("%d streams: an outage of the broker ended one", starts)
		}
	})
}

func TestTail_S58_PollsSaysWhyAndTriesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("t", "k", "before")
		n := w.tailing(func(c fault.Call) (f fault.Fault) {
			if c.Method == "Tail" {
				f.Err = errclass.Trouble(relay.Hint(errRefused, "ask"), "right")
			}
			return f
		})
		w.put("t", "k", "polled")
		w.expect("before", "polled")
		s := n.status()
		if s.Tailing || s.TailFallback != "right" || s.Read != "poll: refused (hint: ask)" || s.Relays[0].Read != s.Read {
			t.Errorf("tailing %v, fallback %q, read %q, in the lease %q", s.Tailing, s.TailFallback, s.Read, s.Relays[0].Read)
		}
		n.in.Use(nil)
		w.until(15*time.Second, "tailing", func() bool { return n.status().Tailing })
	})
}

func TestTail_AStandbyTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		leader, standby := w.tailing(nil), w.tailing(nil)
		if l, s := leader.status(), standby.status(); l.Counts.TailStarts != 1 || !l.Tailing || s.Read != "tail: standing by" {
			t.Fatalf("leader %q after %d starts, standby %q", l.Read, l.Counts.TailStarts, s.Read)
		}
		leader.kill()
		w.put("t", "k", "between")
		w.until(12*time.Second, "a lease and a renewal", func() bool { return standby.status().Tailing })
		w.expect("between")
	})
}

func TestTail_RelaysThatDifferInReadLeaveNoLaneUnserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		polling, tailing := w.node(nil), w.tailing(nil)
		time.Sleep(10 * time.Second)
		if p, s := polling.status(), tailing.status(); p.Lanes != 128 || s.Lanes != 128 || s.TailFallback != "shared lanes" {
			t.Fatalf("%d and %d lanes, %q", p.Lanes, s.Lanes, s.Read)
		}
		testutil.Must(t, polling.relay.SetRead("db", relay.ReadTail))
		w.until(10*time.Second, "one tails", func() bool { return polling.status().Tailing != tailing.status().Tailing })
	})
}

func TestTail_ReadIsSwitchedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{PerCall: 3 * time.Millisecond})
		n := w.tailing(fault.Random(1, fault.Rates{Delay: 0.5, MaxDelay: 10 * time.Millisecond}))
		for i := range 1000 {
			testutil.Must(t, n.relay.SetRead("db", []string{"tail", "poll"}[i/100%2]))
			w.put("t", "k", fmt.Sprint("k ", i))
			time.Sleep(5 * time.Millisecond)
		}
		w.drained(time.Second)
		w.check([]string{"k"}, 1000)
		if s := n.status(); s.Read != "poll" || s.Counts.TailStarts != 5 || s.Counts.Tailed == 0 {
			t.Errorf("read %q, %d starts, %d events from the stream", s.Read, s.Counts.TailStarts, s.Counts.Tailed)
		}
	})
}

func TestSetRead_RefusesWhatCannotWork(t *testing.T) {
	w := newWorld(t, memory.ServerConfig{})
	competing := w.relay(func(c *relay.Config) { c.Databases[0].Claim = relay.ClaimCompeting })
	plain := w.relay(func(c *relay.Config) { c.Databases[0].Store = struct{ relay.Store }{w.db} })
	for want, err := range map[string]error{
		"no database":  plain.SetRead("other", "tail"),
		"not one of":   plain.SetRead("db", "cdc"),
		"cannot tail":  plain.SetRead("db", "tail"),
		"claim: lanes": competing.SetRead("db", "tail"),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// ringsOnly is a store that cannot make events of its log.
type ringsOnly struct{ *memory.Store }

func (s ringsOnly) Tail(ctx context.Context, t storeapi.Tail) error {
	started := t.Started
	t.Started = func(storeapi.Stream) { started(nil) }
	return s.Store.Tail(ctx, t)
}

func TestTail_ALogWithoutAStreamIsTheWakeUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.tailing(nil, noSweeps, func(c *relay.Config) { c.Databases[0].Store = ringsOnly{w.db} })
		w.put("t", "k", "rung")
		if synctest.Wait(); !w.has("rung") || n.status().Read != "tail: wake-up only" {
			t.Errorf("accepted %q, read %q", w.accepted(), n.status().Read)
		}
		time.Sleep(time.Minute)
		tx := w.logged("rung too early")
		synctest.Wait()
		_ = tx.Commit()
		w.until(10*time.Millisecond, "the next look", func() bool { return w.has("rung too early") })
	})
}

// A fetch with floors may miss a topic, so the relay needs one without to come in step.
func TestTail_ComesInStepWhileFetchesAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.tailing(fault.Script{{Method: "Fetch", Fault: fault.Fault{After: 50 * time.Millisecond}}}.Plan())
		for i := range 1000 {
			if i%250 == 100 {
				w.db.Overflow()
			}
			w.put("t", "k", fmt.Sprint("k ", i))
			time.Sleep(20 * time.Millisecond)
		}
		w.drained(time.Second)
		w.check([]string{"k"}, 1000)
		if tailed := n.status().Counts.Tailed; tailed < 800 {
			t.Errorf("%d of 1000 events from the stream", tailed)
		}
	})
}

// The sweep leaves "second" out, as it is in memory, and comes back empty after it was forgotten.
func TestTail_AFetchFromBeforeAGapDoesNotCloseIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
			if string(e.Payload) == "dies" {
				return relay.Permanent(errRefused)
			}
			return nil
		}})
		n := w.tailing(nil, func(c *relay.Config) { c.Routes[0].OnFailure = relay.OnFailureDeadLetter })
		n.in.Use(func(c fault.Call) fault.Fault {
			return map[string]fault.Fault{"Publish": {Before: 2500 * time.Millisecond}, "Fetch": {After: 4 * time.Second}}[c.Method]
		})
		w.put("t", "k", "dies")
		w.put("t", "k", "second")
		time.Sleep(3 * time.Second)
		n.in.Use(nil)
		w.put("t", "k", "third")
		w.drained(time.Minute)
		w.expect("second", "third")
	})
}

// tailsByDefault is a store whose log needs no setup.
type tailsByDefault struct{ *memory.Store }

func (tailsByDefault) TailsByDefault() {}

func TestTail_ByDefaultARelayTailsOnlyWhileItHasAllLanesAnyway(t *testing.T) {
	for active, want := range map[int][]string{0: {"tail", "tail: standing by"}, 2: {"poll: relays share the lanes", "poll: relays share the lanes"}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			auto := func(c *relay.Config) { c.Active, c.Databases[0].Store = active, tailsByDefault{w.db.Connect()} }
			first := w.node(nil, auto)
			time.Sleep(5 * time.Second)
			second := w.node(nil, auto)
			time.Sleep(time.Minute)
			a, b := first.status(), second.status()
			if got := []string{a.Read, b.Read}; !slices.Equal(got, want) || a.TailFallback+b.TailFallback != "" {
				t.Errorf("active %d: read %q, fallbacks %q and %q", active, got, a.TailFallback, b.TailFallback)
			}
			second.stop()
			w.until(10*time.Second, "the last relay tails", func() bool { return first.status().Tailing })
			testutil.Must(t, first.relay.SetRead("db", relay.ReadPoll))
			w.until(time.Second, "it polls", func() bool { return first.status().Read == relay.ReadPoll })
		})
	}
}

// losesAReply is a store whose stream drops the rows of a fetch. It can lose that fetch's reply.
type losesAReply struct {
	*memory.Store
	lose   atomic.Bool
	stream atomic.Pointer[storeapi.Stream]
}

func (s *losesAReply) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	if !q.Tailing || !s.lose.Swap(false) {
		return s.Store.Fetch(ctx, q)
	}
	s.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: "k"}, Payload: []byte("first")})
	_, _ = (*s.stream.Load()).Next(ctx, storeapi.StreamQuery{Rows: 1, Bytes: 1})
	s.Insert(relay.Row{Key: relay.Key{Topic: "t", Key: "k"}, Payload: []byte("second")})
	return storeapi.Fetched{}, errDown
}

func (s *losesAReply) Tail(ctx context.Context, t storeapi.Tail) error {
	started := t.Started
	t.Started = func(stream storeapi.Stream) { s.stream.Store(&stream); started(stream) }
	return s.Store.Tail(ctx, t)
}

func TestTail_AFailedFetchIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		store := &losesAReply{Store: w.db}
		w.tailing(nil, func(c *relay.Config) { c.Databases[0].Store = store })
		store.lose.Store(true)
		time.Sleep(5 * time.Second)
		w.expect("first", "second")
	})
}
