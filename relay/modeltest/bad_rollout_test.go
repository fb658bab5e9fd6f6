package modeltest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// # Bad rollouts
//
// Relays with a mistake in their configuration join good ones, restart, outlive them, and are undone.
// A failure's message begins with the rule that it breaks:
//
//	ready    A bad relay that has been found out is never ready again, and a good one becomes ready.
//	status   While only bad relays run and events wait, "status" fails.
//	bound    After a rollback to routes that lack a branch, the other branches and topics are not delayed.
//	hole     In the end, each place has exactly the events of its condition, in the order of their keys.
//	attempt  No event has used an attempt.
//
// Only the record of branches tells a relay that starts alone of its mistake. With other mistakes, a
// relay therefore starts only beside a good one.
func TestFleet_BadRollouts(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(40, 2000), func(t *testing.T, seed uint64) { newBadRollout(t, seed).run() })
}

// In this history, three relays share the lanes during a trial, so the bad one gets few keys.
func TestFleet_ATrialWithFewKeysFindsAWrongDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { newBadRollout(t, 224368570334699).run() })
}

// mistake is what is wrong with a relay's configuration.
type mistake string

const (
	noMistake        mistake = ""
	plainRoute       mistake = "a plain route"
	missingBranch    mistake = "a missing branch"
	mistypedTopic    mistake = "a mistyped topic"
	wrongSecret      mistake = "a wrong secret"
	wrongDestination mistake = "a wrong destination"
)

var mistakes = []mistake{plainRoute, missingBranch, mistypedTopic, wrongSecret, wrongDestination}

func (m mistake) contradictsRecord() bool { return m == plainRoute || m == missingBranch }

// routes sends "orders" to the places x and y, and "audit" to z. A mistake in them concerns only "orders".
// The branch y takes only the type typeOfY, unless that is empty.
func (m mistake) routes(typeOfY string) []relay.Route {
	x := relay.Branch{Name: "x", Route: relay.Route{Destination: "x"}}
	y := relay.Branch{Name: "y", Type: typeOfY, Route: relay.Route{Destination: "y"}}
	orders := relay.Route{Topic: "orders", Branches: []relay.Branch{x, y}}
	switch m {
	case plainRoute:
		orders = relay.Route{Topic: "orders", Destination: "x", Formerly: []string{"x"}}
	case missingBranch:
		orders.Branches = []relay.Branch{x}
	case mistypedTopic:
		orders.Topic = "order"
	case wrongDestination:
		orders.Branches[1].Destination = "{header.tenant}"
	default:
	}
	return []relay.Route{orders, {Topic: "audit", Destination: "z"}}
}

// badRollout plays one history.
type badRollout struct {
	t       *testing.T
	random  *rand.Rand
	mistake mistake
	active  int
	typeOfY string
	db      *memory.Store
	broker  *memory.Broker

	good, bad []*replica
	exposed   []*replica // the bad ones that must not be ready
	running   sync.WaitGroup
	rounds    int
}

type replica struct {
	*relay.Relay
	stop, kill func()
	published  *atomic.Bool // it has called the broker
}

const (
	rolloutKeys = 7
	rolloutTick = 500 * time.Millisecond
	// exposure is the time of traffic in which a relay is found out, and in which lanes come to rest.
	exposure = 2 * lease
)

func newBadRollout(t *testing.T, seed uint64) *badRollout {
	r := rand.New(rand.NewPCG(seed, 84))
	b := &badRollout{
		t: t, random: r, mistake: mistakes[seed%uint64(len(mistakes))], active: oneOf(r, 0, 256),
		db: memory.New(memory.Config{Name: "db", Sessions: r.IntN(2) == 0}), broker: memory.NewBroker(memory.ServerConfig{}),
	}
	// A trial finds the other mistakes only if its few events reach y.
	if evenRound := seed/uint64(len(mistakes))%2 == 0; evenRound && b.mistake.contradictsRecord() {
		b.typeOfY = typeOfRound(0)
	}
	return b
}

// typeOfRound gives each key two types in turn.
func typeOfRound(round int) string { return fmt.Sprint("type", round%2) }

func (b *badRollout) run() {
	defer b.running.Wait()
	defer func() { b.end(&b.bad); b.end(&b.good) }()
	for range 1 + b.random.IntN(2) {
		b.startGood()
	}
	b.startBad()
	if b.mistake == missingBranch { // each such history has a rollback
		b.play("outlive")
	}
	for range 4 {
		op := oneOf(b.random, "join", "restart", "lull", "outlive", "outlive", "undo")
		b.t.Log(b.mistake, ":", op)
		b.play(op)
	}
	b.end(&b.bad)
	b.pass(exposure, true)
	for began := time.Now(); len(b.db.Pending()) > 0 && time.Since(began) < recoveryBound; {
		time.Sleep(time.Second)
	}
	b.check()
}

func (b *badRollout) play(op string) {
	switch op {
	case "join":
		b.startBad()
	case "restart":
		b.end(&b.bad)
		b.startBad()
	case "lull":
		b.pass(6*lease, false)
	case "undo":
		b.end(&b.bad)
		b.pass(exposure, true)
	case "outlive":
		b.end(&b.good)
		if b.mistake.contradictsRecord() && b.random.IntN(2) == 0 {
			b.end(&b.bad)
			b.startBad()
		}
		b.pass(3*lease, true)
		if len(b.bad) > 0 && len(statusOf(b.t, b.db).Unassigned()) == 0 {
			b.t.Errorf("status: %d events wait, and the verdict is %+v", len(b.db.Pending()), verdictOn(b.t, b.db))
		}
		if len(b.bad) > 0 && b.mistake == missingBranch {
			b.checkOnlyYWaits()
		}
		b.startGood()
	}
}

func (b *badRollout) checkOnlyYWaits() {
	for _, row := range b.db.Pending() {
		if _, branch := naming.CutBranch(row.Topic); branch != "y" && time.Since(row.Queued) > 2*rolloutTick {
			b.t.Fatalf("bound: event %s of %q has waited %v", row.Payload, row.Topic, time.Since(row.Queued))
		}
	}
}

func (b *badRollout) startGood() {
	p := b.start(noMistake)
	b.good = append(b.good, p)
	b.pass(2*exposure, true)
	if err := p.Ready(); err != nil {
		b.t.Errorf("ready: a good relay says %v", err)
	}
}

func (b *badRollout) startBad() {
	p := b.start(b.mistake)
	b.bad = append(b.bad, p)
	if b.mistake.contradictsRecord() {
		b.pass(rolloutTick, true)
	} else {
		b.pass(exposure, true)
	}
	// Only events show such a mistake, and a relay's lanes can miss all of the few keys.
	if !b.mistake.contradictsRecord() && !p.published.Load() && p.Ready() == nil {
		slow(b.t, "a relay with %s has got no event, and is undone", b.mistake)
		b.bad = b.bad[:len(b.bad)-1]
		p.stop()
		b.pass(exposure, true)
		return
	}
	b.exposed = append(b.exposed, p)
}

// end stops some relays, or kills them.
func (b *badRollout) end(replicas *[]*replica) {
	for _, p := range *replicas {
		b.exposed = slices.DeleteFunc(b.exposed, func(other *replica) bool { return other == p })
		oneOf(b.random, p.stop, p.stop, p.kill)()
	}
	*replicas = nil
}

func (b *badRollout) start(m mistake) *replica {
	var published atomic.Bool
	in := fault.New(func(c fault.Call) (f fault.Fault) {
		if c.Method == "Publish" {
			published.Store(true)
		}
		if m == wrongSecret && c.Method == "Publish" {
			f.Err = relay.Rejected(errors.New("400 bad signature"))
		}
		return f
	})
	session := b.db.Connect()
	cfg := relay.Config{
		Databases: []relay.Database{{Name: "db", Store: fault.NewStore(session, in)}},
		Brokers:   map[string]relay.Broker{"default": fault.NewBroker(b.broker.Connect(), in)},
		Routes:    m.routes(b.typeOfY), Active: b.active,
	}
	if *fleetLog {
		cfg.Logger = slog.New(slog.NewTextHandler(b.t.Output(), nil)).With("mistake", m, "started", time.Now().Format(time.TimeOnly))
	}
	r, err := relay.New(cfg)
	testutil.Must(b.t, err)
	ctx, cancel := context.WithCancel(b.t.Context())
	done := make(chan struct{})
	b.running.Go(func() {
		defer close(done)
		if err := r.Run(ctx); err != nil {
			b.t.Error(err)
		}
	})
	return &replica{Relay: r, published: &published, stop: func() { cancel(); <-done; in.Crash() }, kill: func() { in.Crash(); _ = session.Close(); cancel() }}
}

// pass lets some time pass, with or without traffic. The events of a round have one key, and so one lane.
// A single delivery ends a trial, so a relay that got only an event of "audit" would never try y.
func (b *badRollout) pass(lasts time.Duration, traffic bool) {
	for range lasts / rolloutTick {
		if traffic {
			for _, topic := range []string{"orders", "audit"} {
				key := relay.Key{Topic: topic, Key: fmt.Sprint("orders", b.rounds%rolloutKeys)}
				b.db.Insert(relay.Row{Key: key, Type: typeOfRound(b.rounds), Payload: []byte(strconv.Itoa(b.rounds))})
			}
			b.rounds++
		}
		time.Sleep(rolloutTick)
		if !b.t.Failed() && slices.ContainsFunc(b.exposed, func(p *replica) bool { return p.Ready() == nil }) {
			b.t.Errorf("ready: at %s, a relay with %s", time.Now().Format(time.TimeOnly), b.mistake)
		}
	}
}

func (b *badRollout) check() {
	for _, place := range places {
		has, every := map[int]bool{}, 1
		if place == "y" && b.typeOfY != "" {
			every = 2
		}
		for _, a := range b.broker.At(place) {
			n, err := strconv.Atoi(string(a.Payload))
			testutil.Must(b.t, err)
			if n%every != 0 {
				b.t.Fatalf("hole: %s has event %d, which its condition excludes", place, n)
			}
			if before := n - every*rolloutKeys; before >= 0 && !has[before] {
				b.t.Fatalf("hole: %s has event %d, and lacks the one before it", place, n)
			}
			has[n] = true
		}
		if want := (b.rounds + every - 1) / every; len(has) != want {
			b.t.Errorf("hole: %s has %d of %d events", place, len(has), want)
		}
	}
	rows := b.db.Pending()
	for _, d := range b.db.Delivered() {
		rows = append(rows, d.Row)
	}
	for _, d := range b.db.Dead() {
		rows = append(rows, d.Row)
	}
	if i := slices.IndexFunc(rows, func(r relay.Row) bool { return r.Attempts > 0 }); i >= 0 {
		b.t.Errorf("attempt: event %s of %q has used %d (%s)", rows[i].Payload, rows[i].Topic, rows[i].Attempts, rows[i].LastError)
	}
}
