package admit

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/pace"
)

// Budget keeps the fetches of an outbox's relays to an eighth of the time of one database
// connection. Each relay keeps to an equal part of that, so they need not talk to each other.
//
// It is a token bucket. A fetch is charged the median time of the latest fetches, so that a
// single stall delays nothing, less its time in the network.
type Budget struct {
	latest  [9]time.Duration
	fetches int
	fastest time.Duration

	network  time.Duration
	measured bool

	paidAt time.Time
}

// budgetSaved is how long an idle relay saves its budget, so that it can fetch a few times at once.
const budgetSaved = 250 * time.Millisecond

// SetNetwork says how long a fetch spends in the network. Until then, all of the fastest fetch is
// taken to be that time.
func (b *Budget) SetNetwork(d time.Duration) { b.network, b.measured = d, true }

// Charge books a fetch of one of several relays. The next fetch waits until limit at the latest.
func (b *Budget) Charge(sent time.Time, took time.Duration, relays int, limit time.Time) {
	if b.fetches == 0 || took < b.fastest {
		b.fastest = took
	}
	b.latest[b.fetches%len(b.latest)] = took
	b.fetches++
	sorted, network := b.latest, b.fastest
	slices.Sort(sorted[:])
	if b.measured {
		network = b.network
	}
	cost := max(sorted[len(sorted)/2]-network, 0)
	if saved := sent.Add(-budgetSaved); b.paidAt.Before(saved) {
		b.paidAt = saved
	}
	if b.paidAt = b.paidAt.Add(pace.Budget(cost, relays)); b.paidAt.After(limit) {
		b.paidAt = limit
	}
}

// Next returns the earliest time for the next fetch.
func (b *Budget) Next() time.Time { return b.paidAt }
