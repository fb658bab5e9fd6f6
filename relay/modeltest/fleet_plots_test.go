package modeltest

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// fleet describes the relays of one outbox, how they change, and the destinations behind them.
// Its fields are exported so that String can read them.
type fleet struct {
	Relays   []setup
	Changes  []change
	Sessions bool // the database sees the end of a relay's session

	Concurrency int  // of a Queuer, or 0 for a broker that takes batches
	WholeBroker bool // a relay that is cut off reaches no destination, instead of all but one
	Silent      bool // its calls then hang, instead of being refused
	Checks      bool // the broker is a Checker

	Import burst
	// RetryAfter is what a healthy destination answers to one key, until the end.
	RetryAfter time.Duration
}

// setup is the configuration and the network of one relay.
type setup struct {
	Active   int
	Read     string
	Lease    time.Duration
	MaxRate  int
	Unrouted bool // it has no route for the topic "audit"
	CutOff   bool // it cannot reach the destination of the topic "orders"
}

// change is one thing that happens to a fleet, some time after the one before.
type change struct {
	After time.Duration
	Op    operation
	Slot  int // the relay that it happens to
	To    setup
}

type operation string

const (
	surge    operation = "surge"    // the successor starts, and then the relay stops
	recreate operation = "recreate" // the relay stops, and then its successor starts
	kill     operation = "kill"     // the relay crashes, and its successor starts at once
	scaleUp  operation = "scale up"
	cutOff   operation = "cut off" // the running relay loses its way to the destination
)

// burst is a backlog for a destination that is slow but steady.
type burst struct {
	Events, Keys int
	Takes        time.Duration // a request, or every four events of a batch
	Tenant       bool          // it shares its topic with a healthy destination
}

func (f fleet) String() string { return setFields(f) }
func (s setup) String() string { return setFields(s) }
func (b burst) String() string { return setFields(b) }
func (c change) String() string {
	return fmt.Sprintf("(after %v %s %d %v)", c.After, c.Op, c.Slot, c.To)
}

func (s setup) lease() time.Duration { return cmp.Or(s.Lease, lease) }

// drawFleet draws each ingredient from its own stream, so that a new one leaves the rest of a seed's fleet as it is.
func drawFleet(seed uint64) fleet {
	stream := func(n uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 59<<8|n)) }
	r := stream(0)
	f := fleet{Sessions: r.IntN(2) == 0, Concurrency: oneOf(r, 0, 0, 4), WholeBroker: r.IntN(2) == 0}
	f.Silent, f.Checks = r.IntN(3) == 0, r.IntN(2) == 0
	f.drawRelays(stream(1))
	if r := stream(2); r.IntN(3) == 0 {
		takes := oneOf(r, 100*time.Millisecond, 200*time.Millisecond, time.Second)
		f.Import = burst{Events: int(120 * time.Second / takes), Keys: oneOf(r, 20, 1000), Takes: takes, Tenant: r.IntN(2) == 0}
	}
	if r := stream(3); r.IntN(4) == 0 {
		f.RetryAfter = oneOf(r, 2*time.Second, 10*time.Second, 30*time.Second)
	}
	return f
}

// drawRelays begins with equal relays or different ones. Each rollout then replaces some or all of them.
func (f *fleet) drawRelays(r *rand.Rand) {
	first, mixed := drawSetup(r), r.IntN(2) == 0
	for range oneOf(r, 1, 2, 2, 3, 3, 4) {
		if f.Relays = append(f.Relays, first); mixed {
			first = drawSetup(r)
		}
	}
	now := slices.Clone(f.Relays)
	pause := func() time.Duration {
		return oneOf(r, 4*time.Second, 12*time.Second) + time.Duration(r.IntN(3000))*time.Millisecond
	}
	for range oneOf(r, 0, 1, 1, 2, 3) {
		switch op, slot := oneOf(r, surge, surge, recreate, kill, scaleUp, cutOff), r.IntN(len(now)); op {
		case surge, recreate:
			to := drawSetup(r)
			for _, slot := range r.Perm(len(now))[:oneOf(r, len(now), 1+slot)] {
				f.Changes, now[slot] = append(f.Changes, change{pause(), op, slot, to}), to
			}
		case kill:
			f.Changes = append(f.Changes, change{pause(), op, slot, now[slot]})
		case scaleUp:
			now = append(now, drawSetup(r))
			f.Changes = append(f.Changes, change{pause(), op, len(now) - 1, now[len(now)-1]})
		case cutOff:
			f.Changes = append(f.Changes, change{After: pause(), Op: op, Slot: slot})
		}
	}
}

func drawSetup(r *rand.Rand) setup {
	return setup{
		Active: oneOf(r, 0, 0, 0, 1, 1, 2), Read: oneOf(r, "", "", "", relay.ReadTail),
		Lease: oneOf(r, 0, 0, 0, 0, 4*time.Second, 30*time.Second), MaxRate: oneOf(r, 0, 0, 0, 0, 500),
		Unrouted: r.IntN(10) == 0, CutOff: r.IntN(8) == 0,
	}
}

var fleetLog = flag.Bool("fleet.log", false, "print what the relays of a fleet log")

func TestFleet_Drawn(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(32, 4000), func(t *testing.T, seed uint64) { drawFleet(seed).run(t) })
}

// rollout replaces the first n relays, one after the other.
func rollout(n int, to setup) (changes []change) {
	for slot := range n {
		changes = append(changes, change{15 * time.Second, surge, slot, to})
	}
	return changes
}

func TestFleet_Typical(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]fleet{
		"one key is over its quota":        {Relays: []setup{{}}, Concurrency: 4, RetryAfter: 10 * time.Second},
		"mixed active":                     {Concurrency: 4, Relays: []setup{{}, {Active: 1}}},
		"a slow tenant's import":           {Relays: []setup{{}}, Concurrency: 4, Import: burst{Events: 1200, Keys: 1000, Takes: 100 * time.Millisecond, Tenant: true}},
		"a rollout that lacks a route":     {Relays: []setup{{}, {}}, Changes: rollout(2, setup{Unrouted: true})},
		"the first relay loses the broker": {Relays: []setup{{}, {}}, WholeBroker: true, Checks: true, Changes: []change{{After: time.Second, Op: cutOff}}},
		"the only standby lacks a route":   {Relays: []setup{{}, {Unrouted: true}}, Changes: []change{{After: 15 * time.Second, Op: cutOff}}},
		"a slow destination's import":      {Relays: []setup{{}, {}}, Import: burst{Events: 1200, Keys: 1000, Takes: 100 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, f.run)
		})
	}
}

// Few seeds draw these fleets.
func TestFleet_Rare(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]fleet{
		"a relay that is cut off returns the lanes that it has adopted": {
			Relays: []setup{{}, {Active: 1}}, Changes: []change{{After: 15 * time.Second, Op: cutOff, Slot: 1}},
		},
		"a late handoff finds no events of a shared topic held": {
			Relays:      []setup{{}, {Active: 1}},
			Changes:     []change{{After: 5778 * time.Millisecond, Op: cutOff}, {4348 * time.Millisecond, kill, 1, setup{Active: 1}}},
			Concurrency: 4, WholeBroker: true, Checks: true, RetryAfter: 2 * time.Second,
			Import: burst{Events: 1200, Keys: 20, Takes: 100 * time.Millisecond},
		},
		"a rollout does not put off the adoption of free lanes": {
			Relays: []setup{{}, {}},
			Changes: []change{
				{6 * time.Second, scaleUp, 2, setup{Active: 1, Lease: 4 * time.Second}},
				{6300 * time.Millisecond, surge, 0, setup{}},
				{5600 * time.Millisecond, surge, 1, setup{}},
				{4100 * time.Millisecond, surge, 2, setup{}},
			},
		},
		"an outage holds events although a standby reaches the broker": {
			Relays:      []setup{{CutOff: true}, {Active: 1, CutOff: true}, {}},
			Changes:     []change{{5608 * time.Millisecond, recreate, 0, setup{Active: 1, Lease: 30 * time.Second}}},
			WholeBroker: true, Import: burst{Events: 600, Keys: 1000, Takes: 200 * time.Millisecond, Tenant: true},
		},
		"a relay that loses its lanes after one failure does not count as cut off": {
			Relays: []setup{
				{Lease: 30 * time.Second, Unrouted: true, CutOff: true},
				{},
				{Active: 2, Lease: 30 * time.Second, Unrouted: true, CutOff: true},
				{Lease: 30 * time.Second, CutOff: true},
			},
			Sessions: true, RetryAfter: 10 * time.Second,
		},
		"a relay that polls reports a missing route": {Relays: []setup{{Unrouted: true}, {Read: relay.ReadTail}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, f.run)
		})
	}
}

// The calls of the relay that is cut off time out after its successor has been told to wait.
func TestFleet_ALateTimeoutLeavesTheNewOwnersWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, fleet{
		Relays: []setup{{Active: 1}, {Active: 1}},
		Changes: []change{
			{After: 4448 * time.Millisecond, Op: cutOff},
			{5486 * time.Millisecond, recreate, 1, setup{Lease: 30 * time.Second}},
		},
		WholeBroker: true, Silent: true, Checks: true, RetryAfter: 10 * time.Second,
		Import: burst{Events: 600, Keys: 20, Takes: 200 * time.Millisecond, Tenant: true},
	}.run)
}

// The relay that is cut off is stopped while a probe hangs, and only relays that stand by can take over.
func TestFleet_AStopDoesNotWaitWithItsLanesForASilentDestination(t *testing.T) {
	t.Parallel()
	tails, unrouted := setup{Read: relay.ReadTail}, setup{Read: relay.ReadTail, Unrouted: true}
	synctest.Test(t, fleet{
		Relays: []setup{tails, tails},
		Changes: []change{
			{After: 4486 * time.Millisecond, Op: cutOff, Slot: 1},
			{12642 * time.Millisecond, surge, 0, unrouted},
			{14279 * time.Millisecond, surge, 1, unrouted},
		},
		Concurrency: 4, Silent: true, Checks: true, RetryAfter: 10 * time.Second,
		Import: burst{Events: 120, Keys: 20, Takes: time.Second, Tenant: true},
	}.run)
}
