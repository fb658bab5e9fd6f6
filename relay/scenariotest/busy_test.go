package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// paced is a broker that takes some time for each call, for each event, and for each event of
// the longest key, as JetStream does.
type paced struct {
	*memory.Broker
	call, event, turn time.Duration
	concurrency       int
}

func (d paced) Concurrency() int { return d.concurrency }

func (d paced) Publish(ctx context.Context, events []relay.Event) []error {
	ofKey, turns := map[string]time.Duration{}, time.Duration(0)
	for _, e := range events {
		ofKey[e.Key]++
		turns = max(turns, ofKey[e.Key])
	}
	time.Sleep(d.call + d.event*time.Duration(len(events)) + d.turn*turns)
	return d.Broker.Publish(ctx, events)
}

// through makes a relay send to a paced broker, from a database that takes time too.
func (w *world) through(d paced, change func(*relay.Config)) *node {
	return w.node(func(fault.Call) fault.Fault { return fault.Fault{Before: 10 * time.Millisecond} }, change, func(c *relay.Config) {
		d.Broker = w.broker.Connect()
		c.Brokers["default"] = d
	})
}

func TestBusyKeysDelayNoOtherKey(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const backlog = 18_000
	usual, acknowledging := func(*relay.Config) {}, paced{turn: 20 * time.Millisecond, event: time.Millisecond}
	for name, c := range map[string]struct {
		broker paced
		change func(*relay.Config)
	}{
		"in turns":     {acknowledging, usual},
		"one by one":   {paced{event: 4 * time.Millisecond}, usual},
		"webhook":      {paced{call: 100 * time.Millisecond, concurrency: 64}, usual},
		"long timeout": {acknowledging, func(c *relay.Config) { c.PublishTimeout = time.Minute }},
		"by header":    {acknowledging, func(c *relay.Config) { c.Routes[0].Destination = "to{type}" }},
		"branch":       {acknowledging, branched(branchTo("a"))},
		"max_rate":     {paced{call: time.Millisecond}, func(c *relay.Config) { c.MaxRate = 1000 }},
	} {
		for _, busy := range []int{2, 20, 600} {
			t.Run(fmt.Sprint(name, "/", busy), func(t *testing.T) {
				if name != "in turns" || busy != 20 {
					tier.Full(t)
				}
				inBubble(t, func(t *testing.T) {
					var others atomic.Int64
					w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
						if strings.HasPrefix(e.Key, "other") {
							others.Add(1)
						}
						return nil
					}})
					w.write("orders", keys(busy), backlog/busy)
					w.through(c.broker, c.change)
					for i := range int64(5) {
						w.write("orders", []string{fmt.Sprint("other", i)}, 1)
						w.until(5*time.Second, fmt.Sprint("other key ", i), func() bool { return others.Load() > i })
						time.Sleep(700 * time.Millisecond)
					}
					if repeated := w.firsts(nil, 0); repeated > 0 {
						t.Errorf("%d duplicates", repeated)
					}
				})
			})
		}
	}
}

// Marking these backlogs takes 20 s.
func TestBusyKeysDelayNoOtherKeyWhileTheyAreMarked(t *testing.T) {
	tier.Full(t)
	tier.CI(t)
	t.Parallel()
	const backlog = 200_000
	byType := func(c *relay.Config) { c.Routes[0].Destination = "to{type}" }
	for name, c := range map[string]struct {
		busy     int
		inTurns  bool
		refusal  error
		settings func(*relay.Config)
	}{
		"two":                   {busy: 2, inTurns: true},
		"600":                   {busy: 600, inTurns: true},
		"20, one after another": {busy: 20},
		"failing":               {busy: 2, inTurns: true, refusal: relay.Rejected(errors.New("refused"))},
		"tailing":               {busy: 2, inTurns: true, settings: func(c *relay.Config) { c.Databases[0].Read = relay.ReadTail }},
		"600 by header":         {busy: 600, inTurns: true, settings: byType},
		"by header":             {busy: 2, inTurns: true, settings: byType},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "two" {
				tier.Full(t)
			}
			inBubble(t, func(t *testing.T) {
				var others atomic.Int64
				w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
					if !strings.HasPrefix(e.Key, "other") {
						return c.refusal
					}
					others.Add(1)
					return nil
				}})
				if c.inTurns {
					w.write("orders", keys(c.busy), backlog/c.busy)
					w.write("orders", []string{"other"}, 4)
				} else {
					for i, key := range keys(c.busy) {
						if i == c.busy-1 {
							w.write("orders", []string{"other"}, 4)
						}
						w.write("orders", []string{key}, backlog/c.busy)
					}
				}
				delays := map[string]time.Duration{"Fetch": 80 * time.Millisecond, "Settle": 400 * time.Millisecond}
				w.node(func(call fault.Call) fault.Fault { return fault.Fault{Before: delays[call.Method]} }, func(cfg *relay.Config) {
					cfg.Brokers["default"] = paced{Broker: w.broker.Connect(), turn: 20 * time.Millisecond, event: time.Millisecond}
					if c.settings != nil {
						c.settings(cfg)
					}
				})
				w.until(5*time.Second, "the key that was waiting", func() bool { return others.Load() == 4 })
				w.write("orders", []string{"other, later"}, 4)
				w.until(5*time.Second, "a later key", func() bool { return others.Load() == 8 })
				if repeated := w.firsts(nil, 0); repeated > 0 {
					t.Errorf("%d duplicates", repeated)
				}
			})
		})
	}
}

// The key fails for some seconds. Its events are spread over the backlog, so each fetch of that time has one.
func TestBusyKeysDelayNoKeyThatHasRecovered(t *testing.T) {
	tier.Full(t)
	inBubble(t, func(t *testing.T) {
		const events = 100
		var accepted atomic.Int64
		recovery := time.Now().Add(4 * time.Second)
		w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
			if e.Key != "other" {
				return nil
			}
			if time.Now().Before(recovery) {
				return relay.Rejected(errors.New("refused"))
			}
			accepted.Add(1)
			return nil
		}})
		for range events {
			w.write("orders", []string{"other"}, 1)
			w.write("orders", keys(2), 250)
		}
		w.write("orders", keys(2), 100_000)
		delays := map[string]time.Duration{"Fetch": 80 * time.Millisecond, "Settle": 400 * time.Millisecond}
		w.node(func(call fault.Call) fault.Fault { return fault.Fault{Before: delays[call.Method]} }, func(cfg *relay.Config) {
			cfg.Brokers["default"] = paced{Broker: w.broker.Connect(), turn: 20 * time.Millisecond}
		})
		w.until(20*time.Second, "the retry and the events behind it", func() bool { return accepted.Load() == events })
		w.write("orders", []string{"other"}, 1)
		w.until(5*time.Second, "the key's next event", func() bool { return accepted.Load() > events })
	})
}

// Holding costs a write for each event, and gets them out of the way no sooner than this broker does.
func TestBusyKeysOfAFastBrokerAreNotHeld(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for _, busy := range []int{1, 20} {
		t.Run(fmt.Sprint(busy), func(t *testing.T) {
			tier.Full(t)
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.write("orders", keys(busy), 30_000/busy)
				n := w.through(paced{call: 5 * time.Millisecond, event: 120 * time.Microsecond}, func(*relay.Config) {})
				w.drained(5 * time.Second)
				if reads := n.in.Calls("ReadKeys"); reads > 0 {
					t.Errorf("%d reads of held keys", reads)
				}
			})
		})
	}
}

// A fetch is in vain if marks of its key commit meanwhile. Were the next one a peek, its few marks
// would commit during the next whole fetch, and so on.
func TestBusyKeysAreHeldByWholeBatches(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const batch, backlog = 1000, 20_000
	for name, refusal := range map[string]error{"slow": nil, "failing": relay.Rejected(errors.New("refused"))} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var arrived atomic.Bool
				w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
					if e.Key != "other" {
						return refusal
					}
					arrived.Store(true)
					return nil
				}})
				w.write("orders", keys(2), backlog/2)
				w.write("orders", []string{"other"}, 1)
				n := w.node(func(c fault.Call) fault.Fault {
					if c.Method == "Fetch" {
						return fault.Fault{Before: 50 * time.Millisecond}
					}
					return fault.Fault{Before: 10 * time.Millisecond}
				}, func(c *relay.Config) {
					c.Databases[0].Batch = batch
					c.Brokers["default"] = paced{Broker: w.broker.Connect(), turn: 20 * time.Millisecond}
				})
				w.until(5*time.Second, "the other key", arrived.Load)
				if fetches := n.in.Calls("Fetch"); fetches > 3*backlog/batch {
					t.Errorf("%d fetches for %d batches", fetches, backlog/batch)
				}
			})
		})
	}
}
