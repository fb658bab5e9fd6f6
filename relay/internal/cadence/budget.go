package cadence

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/pace"
	"github.com/postrider/postrider/internal/text/instant"
)

// Budget keeps the fetches of an outbox's relays to an eighth of the time of one database
// connection. Each relay keeps to an equal part of that, so they need not talk to each other.
//
// It is a token bucket. A fetch is charged the median time of the latest fetches of its kind, so
// that a single stall delays nothing. It is charged no more than its own time, so that the waits end
// with a slow spell. Its time in the network is free.
type Budget struct {
	peeks, full timings
	fastest     time.Duration

	network  time.Duration
	measured bool

	paidAt time.Time
}

// timings are the durations of the latest fetches.
type timings struct {
	latest [9]time.Duration
	count  int
}

// budgetSaved is how long an idle relay saves its budget, so that it can fetch a few times at once.
const budgetSaved = 250 * time.Millisecond

// SetNetwork says how long a fetch spends in the network. Until then, all of the fastest fetch is
// taken to be that time.
func (b *Budget) SetNetwork(d time.Duration) { b.network, b.measured = d, true }

// Charge books a fetch of one of several relays. The next fetch waits until limit at the latest.
func (b *Budget) Charge(sent time.Time, took time.Duration, peek bool, relays int, limit time.Time) {
	if b.peeks.count+b.full.count == 0 || took < b.fastest {
		b.fastest = took
	}
	kind := &b.full
	if peek {
		kind = &b.peeks
	}
	kind.latest[kind.count%len(kind.latest)] = took
	kind.count++
	b.paidAt = instant.Later(b.paidAt, sent.Add(-budgetSaved))
	price := pace.Budget(b.cost(min(took, kind.median())), relays)
	b.paidAt = instant.Earlier(b.paidAt.Add(price), limit)
}

func (t *timings) median() time.Duration {
	sorted := t.latest
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

func (b *Budget) cost(took time.Duration) time.Duration {
	network := b.fastest
	if b.measured {
		network = b.network
	}
	return max(took-network, 0)
}

// FullEvery returns the time between full fetches that leaves three quarters of the budget to peeks.
func (b *Budget) FullEvery(relays int) time.Duration {
	return 4 * pace.Budget(b.cost(b.full.median()), relays)
}

// Next returns the earliest time for the next fetch.
func (b *Budget) Next() time.Time { return b.paidAt }

const (
	// PingEvery is how often the network is measured, if the store does not time its fetches.
	PingEvery = 10 * time.Second
	// Rarer fetches do not save the time that the rows themselves take, so it is not charged.
	rowTime  = 4 * time.Microsecond
	byteTime = 10 * time.Nanosecond
)

// SetNetwork is [Budget.SetNetwork] for the schedule's budget.
func (s *Schedule) SetNetwork(d time.Duration) { s.budget.SetNetwork(d) }

// charge books a fetch, and reports whether the network should be measured again. A linger time that
// the user has set bounds the wait.
func (s *Schedule) charge(r Result, now time.Time) (ping bool) {
	if s.cfg.Drain || s.cfg.Linger < 0 {
		return false
	}
	f, took := r.Reply, now.Sub(r.Sent)
	if f.Took > 0 {
		took, s.nextPing = f.Took, now.Add(PingEvery)
		s.budget.SetNetwork(0)
	}
	took -= f.Exempt
	for i := range f.Rows {
		took -= rowTime + byteTime*time.Duration(len(f.Rows[i].Payload))
	}
	limit := now.Add(s.cfg.Poll)
	if s.cfg.Linger > 0 {
		limit = instant.Earlier(limit, r.Sent.Add(s.cfg.Linger))
	}
	s.budget.Charge(r.Sent, max(took, 0), r.Query.Peek, s.cfg.Relays(), limit)
	if len(f.Rows) == 0 || now.Before(s.nextPing) {
		return false
	}
	s.nextPing = now.Add(PingEvery)
	return true
}
