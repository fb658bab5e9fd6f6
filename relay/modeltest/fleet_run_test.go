package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

const (
	// fleetTick is the time between two events of the regular traffic, and between two looks at the fleet.
	fleetTick = 250 * time.Millisecond
	// fleetBatch is small, so that an import of a few hundred events is many times the buffer.
	fleetBatch = 100
	// surgeOverlap is how long a relay runs beside its successor.
	surgeOverlap = 3 * time.Second
)

// site plays a fleet: it has the database, the writer, the relays and the destinations.
type site struct {
	fleet
	t       *testing.T
	db      *memory.Store
	broker  *destinations
	watch   *watch
	slots   []*pod
	pods    map[string]*pod // all that ever ran, by host name
	running sync.WaitGroup
	regular int // the events of the regular traffic so far
}

// pod is one process of a relay.
type pod struct {
	setup
	host    string
	stop    context.CancelFunc
	crash   func()
	done    chan struct{}
	cut     atomic.Bool
	stopped time.Time
	crashed time.Time
}

func (p *pod) String() string { return p.host }
func (p *pod) live() bool     { return p.stopped.IsZero() && p.crashed.IsZero() }

func newSite(t *testing.T, f fleet) *site {
	s := &site{fleet: f, t: t, db: memory.New(memory.Config{Name: "db", Sessions: f.Sessions}), pods: map[string]*pod{}}
	s.broker = &destinations{fleet: f, last: map[relay.Key]*shipment{}, told: map[*pod][]time.Time{}, called: map[*pod]time.Time{}}
	return s
}

// run plays the changes under steady traffic, lets the fleet settle, and checks the rules.
func (f fleet) run(t *testing.T) {
	t.Log("fleet:", f)
	s := newSite(t, f)
	s.watch = &watch{
		site: s, broken: map[string]bool{}, yields: map[*pod]bool{},
		cutAt: map[*pod]time.Time{}, downForAll: map[*pod]bool{}, heldUntil: map[relay.Key]time.Time{},
	}
	defer s.stopAll()
	for _, setup := range f.Relays {
		s.slots = append(s.slots, s.start(setup))
		s.traffic(time.Second)
	}
	s.traffic(5 * time.Second)
	s.writeImport()
	if f.RetryAfter > 0 {
		s.write(&shipment{key: limitedKey, destination: "orders"}, &shipment{key: limitedKey, destination: "orders"})
	}
	for _, c := range f.Changes {
		s.traffic(c.After)
		s.apply(c)
	}
	for end := time.Now().Add(importBound); s.broker.importing() && time.Now().Before(end); {
		s.traffic(time.Second)
	}
	s.traffic(s.settleBound())
	s.watch.expectCalm()
	s.traffic(calmFor)
	s.finish()
}

func (s *site) apply(c change) {
	if c.Op == scaleUp {
		s.slots = append(s.slots, s.start(c.To))
		return
	}
	switch old := s.slots[c.Slot]; c.Op {
	case surge:
		s.slots[c.Slot] = s.start(c.To)
		s.traffic(surgeOverlap)
		s.drain(old)
	case recreate:
		s.drain(old)
		s.slots[c.Slot] = s.start(c.To)
	case kill:
		old.crashed = time.Now()
		old.crash()
		s.slots[c.Slot] = s.start(c.To)
	case cutOff:
		old.cut.Store(true)
	}
}

// drain stops a relay in good order, while the traffic goes on.
func (s *site) drain(p *pod) {
	p.stopped = time.Now()
	for p.stop(); ; s.traffic(fleetTick) {
		select {
		case <-p.done:
			return
		default:
		}
	}
}

func (s *site) stopAll() {
	for _, p := range s.slots {
		p.stopped = time.Now()
		p.stop()
	}
	s.running.Wait()
}

func (s *site) start(setup setup) *pod {
	p := &pod{setup: setup, host: fmt.Sprint("relay-", len(s.pods)), done: make(chan struct{})}
	p.cut.Store(setup.CutOff)
	s.pods[p.host] = p
	session := s.db.Connect()
	in := fault.New(func(fault.Call) fault.Fault { return fault.Fault{Before: time.Millisecond} }) // the time passes if a relay spins
	client := podClient{s.broker, p, in}
	var broker relay.Broker = client
	if s.Checks {
		broker = checkingClient{client}
	}
	cfg := relay.Config{
		Databases: []relay.Database{{Name: "db", Store: fault.NewStore(session, in), Read: setup.Read, Batch: fleetBatch}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Routes: []relay.Route{
			{Topic: "orders", Format: "raw"}, {Topic: "import", Format: "raw"}, {Topic: "tenants", Format: "raw", Destination: "{type}"},
		},
		Active: setup.Active, Lease: setup.Lease, MaxRate: setup.MaxRate, Host: p.host, PlainKeys: true,
	}
	if !setup.Unrouted {
		cfg.Routes = append(cfg.Routes, relay.Route{Topic: "audit", Format: "raw"})
	}
	if *fleetLog {
		cfg.Logger = slog.New(slog.NewTextHandler(s.t.Output(), nil)).With("relay", p.host)
	}
	r, err := relay.New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	p.stop, p.crash = cancel, func() { in.Crash(); _ = session.Close(); cancel() }
	s.running.Go(func() {
		defer close(p.done)
		if err := r.Run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	return p
}

// anyLive reports whether a running relay matches.
func (s *site) anyLive(match func(*pod) bool) bool {
	for _, p := range s.pods {
		if p.live() && match(p) {
			return true
		}
	}
	return false
}

// traffic writes healthy events for each topic in turn, and watches the fleet.
func (s *site) traffic(lasts time.Duration) {
	for range lasts / fleetTick {
		to := [][2]string{{"orders", "orders"}, {"audit", "audit"}, {"orders", "orders"}, {"tenants", "quiet"}}[s.regular%4]
		e := &shipment{key: relay.Key{Topic: to[0], Key: fmt.Sprint("key-", s.regular%61)}, destination: to[1]}
		s.regular++
		s.write(e)
		s.watch.waiting = append(s.watch.waiting, &healthyWait{shipment: e, lane: storeapi.LaneOf(e.key.Key, outbox.ID{})})
		time.Sleep(fleetTick)
		s.watch.look()
	}
	time.Sleep(lasts % fleetTick)
}

func (s *site) writeImport() {
	events, topic := make([]*shipment, s.Import.Events), "import"
	if s.Import.Tenant {
		topic = "tenants"
	}
	for i := range events {
		events[i] = &shipment{key: relay.Key{Topic: topic, Key: fmt.Sprint("import-", i%s.Import.Keys)}, destination: slowDestination}
	}
	s.write(events...)
}

func (s *site) write(events ...*shipment) {
	rows := make([]relay.Row, len(events))
	for i, e := range events {
		s.broker.expect(e)
		rows[i] = relay.Row{Key: e.key, Type: e.destination, Payload: []byte(strconv.Itoa(e.index))}
	}
	s.db.Insert(rows...)
}

// finish replaces the fleet by one relay that lacks nothing, and checks what became of each event.
func (s *site) finish() {
	s.stopAll()
	s.broker.RetryAfter = 0
	s.slots = []*pod{s.start(setup{})}
	for end := time.Now().Add(recoveryBound); len(s.db.Pending()) > 0 && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	s.stopAll()
	s.checkShipments(slices.ContainsFunc(s.Changes, func(c change) bool { return c.Op == kill }))
}
