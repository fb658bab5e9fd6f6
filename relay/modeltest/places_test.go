package modeltest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// # Moves and stray relays
//
// An operator moves the outbox between brokers and back, with only the relay's message for help. Meanwhile
// relays with other brokers start, outlive the right ones, and run once. Some have a confirmation that was
// printed for a copy of the database. A failure's message begins with
// the rule that it breaks:
//
//	stray   A relay whose move was not confirmed delivers nothing and is not ready.
//	ready   A relay with a confirmed or an earlier place becomes ready.
//	status  While only stray relays run, "status" fails.
//	known   Meanwhile, a stray relay delivers the topic whose place the outbox knows, and drops nothing.
//	both    Events go to a new place only when they have ceased to go to the old one.
//	hole    In the end, the confirmed places together have all events, in the order of their keys.
func TestFleet_MovesAndStrayRelays(t *testing.T) {
	t.Parallel()
	eachSeed(t, tier.Scale(40, 2000), func(t *testing.T, seed uint64) { newMoves(t, seed).run() })
}

// venue is a server, and the ways in which a configuration can name it.
type venue struct {
	*memory.Broker
	targets []relay.Target
}

// identified is a client of a venue, whose server can name itself.
type identified struct {
	relay.Broker
	venue *venue
}

func (identified) Epoch() string                     { return "" }
func (b identified) ServerID(context.Context) string { return fmt.Sprintf("%p", b.venue) }

// arrivals has the events of all venues in their order. Their times would not tell it, because a move can take none.
type arrivals struct {
	mu  sync.Mutex
	all []venueArrival
}

type venueArrival struct {
	payload string
	venue   *venue
}

func (a *arrivals) newVenue(targets ...relay.Target) *venue {
	v := &venue{targets: targets}
	v.Broker = memory.NewBroker(memory.ServerConfig{Verdict: func(e relay.Event) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.all = append(a.all, venueArrival{string(e.Payload), v})
		return nil
	}})
	return v
}

// moves plays one history.
type moves struct {
	t      *testing.T
	random *rand.Rand
	db     *memory.Store
	claim  string
	active int
	// branched sends the events through a branch.
	branched bool
	// steady is nil, or the broker of a second topic, which all relays agree on.
	steady *memory.Broker

	arrivals       *arrivals
	venues, strays []*venue
	visited        []*venue // in the order of the deploys
	good, bad      []*placed
	running        sync.WaitGroup
	events         int
}

// placed is a relay with its configuration.
type placed struct {
	replica
	cfg relay.Config
	in  *fault.Injector
}

func newMoves(t *testing.T, seed uint64) *moves {
	r, log := rand.New(rand.NewPCG(seed, 117)), new(arrivals)
	newVenue := log.newVenue
	m := &moves{
		t: t, random: r, arrivals: log, db: memory.New(memory.Config{Name: "db", Sessions: r.IntN(2) == 0}),
		claim: oneOf(r, relay.ClaimLanes, relay.ClaimLanes, relay.ClaimCompeting), active: oneOf(r, 0, 256),
		venues: []*venue{
			newVenue(relay.Target{Kind: "nats", Hosts: "a:1,b:1"}, relay.Target{Kind: "nats", Hosts: "b:1,c:1"}),
			newVenue(relay.Target{Kind: "redis", Hosts: "d:1"}),
			newVenue(relay.Target{Kind: "kafka", Hosts: "k:1"}),
		},
		strays: []*venue{
			newVenue(relay.Target{Kind: "stdout"}, relay.Target{Kind: "file"}), newVenue(relay.Target{Handler: "shop.handle"}),
			newVenue(relay.Target{Kind: "nats", Hosts: "localhost:1"}, relay.Target{Kind: "nats", Hosts: "a:2"}),
			newVenue(relay.Target{Kind: "redis", Hosts: "d:1", Path: "1"}),
		},
	}
	m.branched = m.claim == relay.ClaimLanes && r.IntN(2) == 0
	if m.claim == relay.ClaimLanes && r.IntN(2) == 0 {
		m.steady = memory.NewBroker(memory.ServerConfig{})
	}
	return m
}

func (m *moves) run() {
	defer m.running.Wait()
	defer func() { m.end(&m.bad); m.end(&m.good) }()
	m.visited = m.venues[:1:1]
	m.startGood("")
	for range 6 {
		op := oneOf(m.random, "stray", "stray", "once", "outlive", "replica", "move", "move", "readdress", "undo", "lull")
		m.t.Log(op)
		m.play(op)
	}
	m.end(&m.bad)
	for began := time.Now(); len(m.db.Pending()) > 0 && time.Since(began) < recoveryBound; {
		time.Sleep(time.Second)
	}
	m.check()
}

func (m *moves) play(op string) {
	switch op {
	case "stray":
		m.bad = append(m.bad, m.start(oneOf(m.random, m.strays...), oneOf(m.random, "", "k:1", "stdout@0badc0de,a:2@0badc0de,d:1@0badc0de")))
		m.pass(oneOf(m.random, rolloutTick, lease))
	case "once":
		m.runOnce()
	case "outlive":
		m.end(&m.good)
		m.pass(oneOf(m.random, 2*lease, 8*lease))
		if len(m.bad) > 0 && len(statusOf(m.t, m.db).Unassigned()) == 0 {
			m.t.Errorf("status: %d events wait, and the verdict is %+v", len(m.db.Pending()), verdictOn(m.t, m.db))
		}
		m.checkKnown()
		m.runOnce()
		m.startGood("")
	case "readdress":
		v := m.visited[len(m.visited)-1]
		m.end(&m.good)
		v.targets = []relay.Target{{Kind: v.targets[0].Kind, Hosts: fmt.Sprintf("host-%d:1", m.events)}}
		m.startGood("")
	case "replica":
		m.startGood("")
	case "move":
		m.move(oneOf(m.random, m.venues...))
	case "undo":
		m.end(&m.bad)
	case "lull":
		time.Sleep(8 * lease)
	}
}

// checkKnown is called while only stray relays run. They can be rivals, which wait a lease for each other.
func (m *moves) checkKnown() {
	if m.steady == nil || len(m.bad) == 0 {
		return
	}
	waiting := func() bool {
		return slices.ContainsFunc(m.db.Pending(), func(r relay.Row) bool { return r.Topic == "audit" })
	}
	for began := time.Now(); waiting() && time.Since(began) < 3*lease; {
		time.Sleep(time.Second)
	}
	if waiting() {
		m.t.Error("known: the topic with a known place waits")
	}
}

var confirmation = regexp.MustCompile(`set relay.confirm_move to (\S+),`)

// move deploys another broker. If the relay refuses it, the operator does what the message says.
func (m *moves) move(to *venue) {
	var confirmed string
	if !slices.Contains(m.visited, to) {
		trial := m.start(to, "")
		m.pass(lease)
		message := fmt.Sprint(trial.Ready(), relay.HintOf(trial.Ready()))
		found := confirmation.FindStringSubmatch(message)
		if trial.stop(); found == nil || len(to.Log()) > 0 {
			m.t.Fatalf("stray: an unconfirmed move has delivered %d events, and the relay says %s", len(to.Log()), message)
		}
		confirmed = found[1]
	}
	m.visited = append(m.visited, to)
	if m.random.IntN(2) == 0 {
		old := m.good
		m.good = nil
		defer m.pass(2 * exposure)
		defer m.end(&old)
		m.startGood(confirmed)
		return
	}
	for _, p := range m.good {
		m.aim(p, to, confirmed)
		released, err := p.Reload(func() (relay.Config, error) { return p.cfg, nil })
		testutil.Must(m.t, err)
		<-released
		m.pass(oneOf(m.random, rolloutTick, lease))
	}
	m.pass(2 * exposure)
}

func (m *moves) startGood(confirmed string) {
	p := m.start(m.visited[len(m.visited)-1], confirmed)
	m.good = append(m.good, p)
	m.pass(2 * exposure)
	if err := p.Ready(); err != nil {
		m.t.Errorf("ready: a relay with the right place says %v", err)
	}
}

func (m *moves) runOnce() {
	p, _ := m.configure(oneOf(m.random, m.strays...), "")
	if report, _ := p.Drain(m.t.Context()); report.Delivered > 0 && m.steady == nil || report.Dropped > 0 || len(report.Left) == 0 {
		m.t.Errorf("stray: a single run reports %+v", report)
	}
}

// aim gives a relay's configuration another broker.
func (m *moves) aim(p *placed, to *venue, confirmed string) {
	p.cfg.Brokers = map[string]relay.Broker{"default": identified{fault.NewBroker(to.Connect(), p.in), to}}
	p.cfg.Targets, p.cfg.ConfirmMove = map[string]relay.Target{"default": oneOf(m.random, to.targets...)}, confirmed
	if m.steady != nil {
		p.cfg.Brokers["steady"], p.cfg.Targets["steady"] = fault.NewBroker(m.steady.Connect(), p.in), relay.Target{Kind: "mqtt", Hosts: "s:1"}
	}
}

func (m *moves) configure(to *venue, confirmed string) (*placed, *memory.Store) {
	session := m.db.Connect()
	p := &placed{in: fault.New(func(fault.Call) (none fault.Fault) { return none })}
	p.cfg = relay.Config{
		Databases: []relay.Database{{Name: "db", Store: fault.NewStore(session, p.in), Claim: m.claim}},
		Routes:    []relay.Route{{}},
	}
	if m.claim == relay.ClaimLanes {
		p.cfg.Active = m.active
	}
	if m.branched {
		p.cfg.Routes = []relay.Route{{Topic: "orders", Branches: []relay.Branch{{Name: "x"}}}}
	}
	if slices.Contains(m.strays, to) && m.steady != nil && m.random.IntN(4) == 0 {
		p.cfg.Routes = []relay.Route{{Topic: "orders", Drop: true}, {Topic: "other"}}
	}
	if m.steady != nil {
		p.cfg.Routes = slices.Insert(p.cfg.Routes, 0, relay.Route{Topic: "audit", Broker: "steady"})
	}
	m.aim(p, to, confirmed)
	var err error
	p.Relay, err = relay.New(p.cfg)
	testutil.Must(m.t, err)
	return p, session
}

func (m *moves) start(to *venue, confirmed string) *placed {
	p, session := m.configure(to, confirmed)
	ctx, cancel := context.WithCancel(m.t.Context())
	done := make(chan struct{})
	m.running.Go(func() {
		defer close(done)
		if err := p.Run(ctx); err != nil {
			m.t.Error(err)
		}
	})
	p.stop, p.kill = func() { cancel(); <-done; p.in.Crash() }, func() { p.in.Crash(); _ = session.Close(); cancel() }
	return p
}

// end stops some relays, or kills them.
func (m *moves) end(relays *[]*placed) {
	for _, p := range *relays {
		oneOf(m.random, p.stop, p.stop, p.kill)()
	}
	*relays = nil
}

// pass lets some time pass, with traffic.
func (m *moves) pass(lasts time.Duration) {
	for range lasts / rolloutTick {
		m.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: strconv.Itoa(m.events % rolloutKeys)}, Payload: []byte(strconv.Itoa(m.events))})
		if m.steady != nil && m.events%8 == 0 {
			m.db.Insert(relay.Row{Key: relay.Key{Topic: "audit"}})
		}
		m.events++
		time.Sleep(rolloutTick)
		if !m.t.Failed() && slices.ContainsFunc(m.bad, func(p *placed) bool { return p.Ready() == nil }) {
			m.t.Errorf("stray: at %s, such a relay is ready", time.Now().Format(time.TimeOnly))
		}
	}
}

func (m *moves) check() {
	for _, s := range m.strays {
		if n := len(s.Log()); n > 0 {
			m.t.Errorf("stray: %d events went to %+v", n, s.targets)
		}
	}
	m.arrivals.mu.Lock()
	defer m.arrivals.mu.Unlock()
	has, rest := map[int]bool{}, m.visited
	for _, a := range m.arrivals.all {
		n, err := strconv.Atoi(a.payload)
		testutil.Must(m.t, err)
		at := slices.Index(rest, a.venue)
		if at < 0 {
			m.t.Fatalf("both: event %d went to %+v, which the outbox had left", n, a.venue.targets)
		}
		if before := n - rolloutKeys; before >= 0 && !has[before] {
			m.t.Fatalf("hole: event %d has arrived without the one before it", n)
		}
		has[n], rest = true, rest[at:]
	}
	if len(has) != m.events {
		m.t.Errorf("hole: %d of %d events have arrived", len(has), m.events)
	}
}
