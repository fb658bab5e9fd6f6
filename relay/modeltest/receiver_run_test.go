package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

const (
	eventRate   = 40 // a second
	writeEvery  = 250 * time.Millisecond
	backlog     = 3000
	maxAttempts = 3
	leastMemory = 1 << 20
	// roundTrip is how long the database takes. It also lets the time pass if a relay spins.
	roundTrip = 10 * time.Millisecond
)

// stage plays a plot: it has the database, the writer and the relays in front of the receiver.
type stage struct {
	*receiver
	t       *testing.T
	db      *memory.Store
	last    map[string]*ticket // of each key
	regular int                // the events of the regular traffic so far
	join    func(i int)        // starts a relay
	stop    func()
}

// run breaks the receiver under steady traffic, repairs it, and checks the rules.
func (p plot) run(t *testing.T) {
	if late := p.play(t, (*stage).condemned); late != nil {
		slow(t, "%v", late)
	}
}

// play is run with a choice of the events that must become dead letters. It returns a breach of
// that rule, and reports the others itself.
func (p plot) play(t *testing.T, condemn func(*stage) []*ticket) (late error) {
	s := p.start(t)
	s.traffic(2 * time.Second)
	began := s.breakReceiver()
	s.traffic(5 * time.Second)
	condemned := condemn(s)
	s.traffic(s.lasts() - time.Since(began))
	for s.alive(condemned) > 0 && time.Since(began) < s.verdictBound(len(condemned)) {
		if n := s.stalled(); n > backlog { // more traffic would only make the failure slow
			t.Errorf("wait: delivery has stalled with %d pending events", n)
			break
		}
		s.traffic(2 * time.Second)
	}
	if n := s.alive(condemned); n > 0 {
		late = fmt.Errorf("verdict: %d of %d events that always fail are no dead letters after %v", n, len(condemned), time.Since(began))
	} else if len(condemned) > 0 {
		t.Logf("%d events were dead letters after %v", len(condemned), time.Since(began))
	}
	if !s.erratic() {
		time.Sleep(s.waitBound()) // so that the repair cannot help an event to meet its bound
	}
	s.finish()
	s.checkWaits()
	s.checkRequests()
	s.checkCrashes(condemned)
	return late
}

// stalled counts the pending events beyond the backlog that downtimes have left. A relay sends the
// oldest events first, so if it has little time to spare, later events take their place in that backlog.
func (s *stage) stalled() int {
	n := len(s.db.Pending())
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.tickets {
		if s.seemsDown(e.written) {
			n--
		}
	}
	return n
}

// drain returns how long nine in ten of the healthy events of a backlog take.
func (p plot) drain(t *testing.T) time.Duration {
	s := p.start(t)
	began := s.breakReceiver()
	s.write(s.next(backlog))
	for pending := backlog; float64(pending) > backlog*(p.KeyShare+0.04) && time.Since(began) < time.Minute; pending = len(s.db.Pending()) {
		time.Sleep(time.Second)
	}
	s.finish()
	var took []time.Duration
	for _, e := range s.tickets {
		if e.healthy() {
			took = append(took, e.accepted.Sub(began))
		}
	}
	slices.Sort(took)
	return took[len(took)*9/10]
}

// start starts the relays, and lets them share the lanes.
func (p plot) start(t *testing.T) *stage {
	p = p.withDefaults()
	t.Log("receiver:", p)
	s := &stage{receiver: &receiver{plot: p, crash: make(chan struct{})}, t: t, db: memory.New(memory.Config{Name: "db"}), last: map[string]*ticket{}}
	if *receiverLog {
		s.log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	s.stop = func() { cancel(); running.Wait() }
	timeout := max(publishTimeout, 2*p.Slow)
	s.join = func(i int) {
		distant := fault.New(func(fault.Call) fault.Fault { return fault.Fault{Before: roundTrip} })
		cfg := relay.Config{
			Active:         storeapi.AllLanes.Len(),
			Databases:      []relay.Database{{Name: "db", Store: fault.NewStore(s.db.Connect(), distant), OnError: p.Competing, Batch: p.Batch}},
			Brokers:        map[string]relay.Broker{"default": batchClient{s.receiver}},
			Routes:         []relay.Route{{Format: "raw", MaxAttempts: maxAttempts, OnFailure: relay.OnFailureDeadLetter}},
			PublishTimeout: timeout, Lease: 2 * timeout, PlainKeys: true,
		}
		if p.Competing != "" {
			cfg.Databases[0].Claim = relay.ClaimCompeting
		}
		if p.NoLookahead {
			cfg.Memory = leastMemory
		}
		if p.Concurrency > 0 {
			cfg.Brokers["default"] = queueClient{s.receiver, make(chan struct{}, p.Concurrency)}
		}
		if s.log != nil {
			cfg.Logger = s.log.With("relay", i)
		}
		r, err := relay.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() {
			if err := r.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range p.Relays {
		s.join(i)
	}
	time.Sleep(2 * timeout)
	return s
}

// lasts is the shortest time for which the receiver stays broken under traffic.
func (p plot) lasts() time.Duration {
	if p.erratic() {
		return 45*time.Second + p.Outage // long enough for false blame
	}
	return 30*time.Second + p.Outage
}

func (s *stage) breakReceiver() time.Time {
	now := time.Now()
	down := func(after, lasts time.Duration) {
		s.downtimes = append(s.downtimes, &downtime{from: now.Add(after), to: now.Add(after + lasts), answer: s.DownAnswer})
	}
	s.mu.Lock()
	if s.broken = true; s.Outage > 0 {
		down(5*time.Second, s.Outage)
	}
	for after := s.Flap; s.Flap > 0 && after < s.lasts(); after += 3 * s.Flap {
		down(after, s.Flap)
	}
	s.mu.Unlock()

	var bad, behind []*ticket
	for i := range s.Poison {
		bad = append(bad, &ticket{key: fmt.Sprint("poison-", i), fails: s.PoisonAnswer})
	}
	for i := range s.Crashers {
		bad = append(bad, &ticket{key: fmt.Sprint("crasher-", i), crashes: true})
	}
	for _, e := range bad {
		behind = append(behind, &ticket{key: e.key})
	}
	s.write(slices.Concat(bad, behind))
	return now
}

func (s *stage) traffic(lasts time.Duration) {
	for range lasts / writeEvery {
		s.write(s.next(int(eventRate * writeEvery / time.Second)))
		time.Sleep(writeEvery)
	}
}

// next returns the next events of the regular traffic.
func (s *stage) next(n int) (events []*ticket) {
	for range n {
		key := s.regular
		if s.regular++; s.Keys > 0 {
			key %= s.Keys
		}
		e := &ticket{key: fmt.Sprint("key-", key)}
		if s.broken && s.keyFails(key) {
			e.fails = s.KeyAnswer
		}
		events = append(events, e)
	}
	return events
}

func (p plot) keyFails(key int) bool {
	return rand.New(rand.NewPCG(p.Seed, uint64(key))).Float64() < p.KeyShare
}

func (s *stage) write(events []*ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := make([]relay.Row, len(events))
	for i, e := range events {
		if s.Keyless {
			e.key = ""
		} else {
			e.before, s.last[e.key] = s.last[e.key], e
		}
		e.index, e.written = len(s.tickets), time.Now()
		s.tickets = append(s.tickets, e)
		rows[i] = relay.Row{Key: relay.Key{Topic: "t", Key: e.key}, Payload: s.payloadOf(e)}
	}
	s.db.Insert(rows...)
}

func (s *stage) ticketOf(row relay.Row) *ticket { return s.ticketIn(row.Payload) }

// alive counts the events that are no dead letters.
func (s *stage) alive(events []*ticket) (n int) {
	dead := map[*ticket]bool{}
	for _, d := range s.db.Dead() {
		dead[s.ticketOf(d.Row)] = true
	}
	for _, e := range events {
		if !dead[e] {
			n++
		}
	}
	return n
}

// finish repairs the receiver, waits for an empty outbox, and checks what became of each event.
func (s *stage) finish() {
	s.mu.Lock()
	s.broken = false
	s.mu.Unlock()
	for end := time.Now().Add(recoveryBound); len(s.db.Pending()) > 0 && time.Now().Before(end); {
		time.Sleep(3 * time.Second)
	}
	s.stop()
	for _, d := range s.db.Dead() {
		s.ticketOf(d.Row).dead = d.At
	}
	s.checkOutcomes()
}
