package modeltest

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// plot describes a receiver that half works, and the relays and the traffic in front of it.
// Its fields are exported so that String can read them.
type plot struct {
	Seed        uint64
	Relays      int
	Competing   string // the on_error of competing claims, or "" for lanes
	Batch       int    // 0 for the default
	Concurrency int    // of a Queuer, or 0 for a broker that takes batches
	Latency     time.Duration
	Keys        int // 0 gives each event its own key
	Keyless     bool
	NoLookahead bool // events are so large that a competing claim has no memory for rows behind its batch

	KeyShare  float64 // of the keys, whose events all fail
	KeyAnswer answer

	Poison       int // events that always fail, written at once, each with a healthy event behind it
	PoisonAnswer answer

	RandomShare  float64 // of the tries, which fail independently
	RandomAnswer answer

	SlowShare float64 // of the requests
	Slow      time.Duration

	Crashers int           // events that crash the receiver
	Restart  time.Duration // how long it then refuses connections

	Outage     time.Duration
	Flap       time.Duration // it is down for this long, up for twice as long, and so on
	Capacity   int           // events a second
	DownAnswer answer        // in an outage, in a flap and above the capacity
}

func (p plot) String() string { return setFields(p) }

// setFields prints the fields of a struct that are not zero.
func setFields(v any) string {
	var set []string
	for field, value := range reflect.ValueOf(v).Fields() {
		if !value.IsZero() {
			set = append(set, fmt.Sprint(field.Name, ": ", value))
		}
	}
	return "{" + strings.Join(set, ", ") + "}"
}

func (p plot) withDefaults() plot {
	p.Relays, p.Latency = max(p.Relays, 1), cmp.Or(p.Latency, 10*time.Millisecond)
	return p
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// drawPlot gives consecutive seeds each fault in turn, behind each kind of adapter in each
// claim mode. Half of the plots get further faults.
func drawPlot(seed uint64) plot {
	r := rand.New(rand.NewPCG(seed, 29))
	p := plot{Seed: seed, Relays: oneOf(r, 1, 1, 2, 3), Keys: oneOf(r, 0, 50, 500), Keyless: r.IntN(8) == 0}
	anyAnswer := func() answer { return oneOf(r, status500, status500, status503, unmarked) }
	faults := []func(){
		func() { p.KeyShare, p.KeyAnswer = oneOf(r, 0.02, 0.05, 0.2, float64(1+r.IntN(100))/100), anyAnswer() },
		func() { p.Poison, p.PoisonAnswer = oneOf(r, 1, 5, 40, 1+r.IntN(320)), anyAnswer() },
		func() { p.RandomShare, p.RandomAnswer = oneOf(r, 0.01, 0.1, float64(1+r.IntN(100))/100), anyAnswer() },
		func() {
			if p.SlowShare, p.Slow = 0.005, 2*time.Second; p.independentRequests() {
				p.SlowShare, p.Slow = float64(p.Concurrency)/2000, oneOf(r, 2*time.Second, 10*time.Second)
			}
		},
		func() { p.Crashers, p.Restart = oneOf(r, 1, 1, 2), oneOf(r, time.Second/5, time.Second, 3*time.Second) },
		func() { p.Outage, p.DownAnswer = oneOf(r, 3*time.Second, 40*time.Second), anyAnswer() },
		func() {
			p.Flap, p.DownAnswer = oneOf(r, time.Second/10, 300*time.Millisecond, 2*time.Second), anyAnswer()
		},
		func() { p.Capacity, p.DownAnswer = oneOf(r, eventRate/4, eventRate*9/10), anyAnswer() },
	}
	round := seed / uint64(len(faults))
	if round%2 == 0 {
		p.Concurrency = oneOf(r, 8, 32)
	}
	if round%4 >= 2 {
		p.Competing = oneOf(r, relay.OnErrorStop, relay.OnErrorContinue)
	}
	faults[seed%uint64(len(faults))]()
	for range oneOf(r, 0, 0, 1, 2) {
		oneOf(r, faults...)()
	}
	if p.Competing != relay.OnErrorStop && p.Concurrency != 8 { // the others could not keep up
		p.Latency = oneOf(r, 10*time.Millisecond, 100*time.Millisecond)
	}
	return p
}

var receiverLog = flag.Bool("receiver.log", false, "print the requests to a half-working receiver, and what the relays log")

func TestReceiver_Drawn(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(32, 1600), func(t *testing.T, seed uint64) { drawPlot(seed).run(t) })
}

func TestReceiver_Typical(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]plot{
		"500 for two keys in five": {KeyShare: 0.4, KeyAnswer: status500},
		"503 for 640 events":       {Poison: 640, PoisonAnswer: status503},
		"500 for 40 events":        {Poison: 40, PoisonAnswer: status500},
		"500 for 320 events":       {Poison: 320, PoisonAnswer: status500},
		"a few slow requests":      {SlowShare: 0.02, Slow: 10 * time.Second},
		"crashed by an event":      {Crashers: 1, Restart: time.Second},
		"500 for everything":       {Outage: 40 * time.Second, DownAnswer: status500},
	} {
		p.Seed, p.Concurrency = 1, 32
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, p.run)
		})
	}
}

// Retries pass after an outage, as they do behind a rate limit. But a slower pace would only delay the healthy keys.
func TestReceiver_RefusedKeysAreNotTakenForARateLimit(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]plot{
		"after an outage": {Seed: 1, KeyShare: 0.42, Outage: 3 * time.Second, DownAnswer: status503},
		"between crashes": {Seed: 201041802570275, Keys: 500, KeyShare: 0.4, Crashers: 2, Restart: time.Second},
	} {
		p.Concurrency, p.KeyAnswer = 32, status503
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, p.run)
		})
	}
}

// The events of a batch fail together in a crash. If they are also retried together, the
// evidence against the healthy ones is as strong as that against the cause.
func TestReceiver_ACrashBlamesNoOtherEventOfTheBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, plot{Seed: 1, Crashers: 1, Restart: 3 * time.Second}.run)
}

// A run of failures opens the circuit, and the search defers the healthy events of the same claim.
// They then stand behind all older retries.
func TestReceiver_ProbesReachEventsThatWerePassedOver(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		s := plot{Competing: relay.OnErrorContinue, Concurrency: 8, Keyless: true, NoLookahead: noLookahead}.start(t)
		s.breakReceiver()
		write := func(n int, fails func(int) bool) {
			events := make([]*ticket, n)
			for i := range events {
				if events[i] = new(ticket); fails(i) {
					events[i].fails = status503
				}
			}
			s.write(events)
		}
		write(3000, func(i int) bool { return i%4 < 3 && i > 20 })
		time.Sleep(15 * time.Second)
		write(110, func(i int) bool { return i < 20 || i >= 99 })
		time.Sleep(20 * time.Second)
		s.finish()
		s.none("wait", "were healthy and not sent within 15 s", func(e *ticket) bool {
			return e.healthy() && e.accepted.Sub(e.written) > 15*time.Second
		})
	})
}

// Each case compares the simulated time for a backlog with that at a receiver without the fault.
func TestReceiver_BacklogKeepsItsRate(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		plot
		keeps float64
	}{
		"a batch loses entries":       {plot{Latency: 100 * time.Millisecond, RandomShare: 0.01, RandomAnswer: status503}, 0.5},
		"a long tail":                 {plot{Concurrency: 8, SlowShare: 0.01, Slow: 2 * time.Second}, 0.8},
		"500 for a fifth of the keys": {plot{Concurrency: 8, KeyShare: 0.2, KeyAnswer: status500}, 0.7},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := c.withDefaults()
			p.Seed, p.Keys = 1, backlog/2
			mean := p.Latency + time.Duration(p.SlowShare*float64(p.Slow))
			control := plot{Concurrency: p.Concurrency, Keys: p.Keys, Latency: mean}
			synctest.Test(t, func(t *testing.T) {
				usual, took := control.drain(t), p.drain(t)
				if t.Logf("the backlog took %v, and %v without the fault", took, usual); usual.Seconds() < c.keeps*took.Seconds() {
					t.Errorf("rate: healthy events keep %.2f of their rate, want %.2f", usual.Seconds()/took.Seconds(), c.keeps)
				}
			})
		})
	}
}

// Three of the fifty keys fail, which is too many for a verdict in bounded time. The other rules hold.
func TestReceiver_MoreKeysFailThanTheirShareSays(t *testing.T) {
	t.Parallel()
	p := plot{
		Seed: 9400000522, Relays: 2, Keys: 50, Keyless: true, KeyShare: 0.02, KeyAnswer: status500,
		Poison: 5, PoisonAnswer: status500, RandomShare: 0.01, RandomAnswer: status500,
	}
	synctest.Test(t, p.run)
}
