package poll

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/spec"
)

// readBudget makes fetches rarer when they are dear, or when several relays share the outbox
// ([cadence.Budget]). It owns the measurement of the network, whose delay is no load. The fetches
// of a backlog are free, and a linger time that the user has set bounds the wait.
type readBudget struct {
	*env.Env
	membership *membership.Membership

	Spent    cadence.Budget
	nextPing time.Time
	network  time.Duration // of a fetch, at the last ping
	pinged   bool
}

const (
	pingEvery = 10 * time.Second
	// Rarer fetches do not save the time that the rows themselves take, so it is not charged.
	rowTime  = 4 * time.Microsecond
	byteTime = 10 * time.Nanosecond
)

// Relays is the number of relays that read the outbox.
func (b *readBudget) Relays() (n int) {
	for i := range b.membership.Members {
		if b.membership.Members[i].Lanes != (driver.Lanes{}) {
			n++
		}
	}
	return max(n, 1)
}

// reset forgets the costs, which another server does not share.
func (b *readBudget) reset() { *b = readBudget{Env: b.Env, membership: b.membership} }

// Allows reports whether a fetch may be sent. If not, the loop wakes when it may.
func (b *readBudget) Allows(now time.Time) bool { return b.Loop.Reached(b.Spent.Next(), now) }

// fullSpacing is the time between two full fetches while rows arrive steadily.
func (b *readBudget) fullSpacing() time.Duration {
	return max(fullEvery, min(b.Spent.FullEvery(b.Relays()), b.DB.PollInterval))
}

func (b *readBudget) Charge(f driver.Fetched, peek bool, sent, now time.Time) {
	if b.Loop.Once || b.DB.Linger == spec.NoLinger {
		return
	}
	took := now.Sub(sent)
	if f.Took > 0 {
		took, b.nextPing = f.Took, now.Add(pingEvery)
		b.Spent.SetNetwork(0)
	}
	took -= f.Exempt
	for i := range f.Rows {
		took -= rowTime + byteTime*time.Duration(len(f.Rows[i].Payload))
	}
	limit := now.Add(b.DB.PollInterval)
	if b.DB.Linger > 0 {
		limit = backoff.Earliest(limit, sent.Add(b.DB.Linger))
	}
	b.Spent.Charge(sent, max(took, 0), peek, b.Relays(), limit)
	if pinger, ok := b.DB.Store.(driver.Pinger); ok && len(f.Rows) > 0 && !now.Before(b.nextPing) {
		b.nextPing = now.Add(pingEvery)
		b.ping(pinger, b.Spent.SetNetwork)
	}
}

// ServerTime returns how long the database worked on a fetch. If the store does not say, it
// subtracts the network's time, which it measures once a fetch is slow enough for that to matter.
func (b *readBudget) ServerTime(f driver.Fetched, sent, now time.Time) time.Duration {
	if f.Took > 0 {
		return f.Took
	}
	took := now.Sub(sent)
	if pinger, ok := b.DB.Store.(driver.Pinger); ok && !b.pinged && took > quickFetch && !b.Loop.Once {
		b.ping(pinger, func(time.Duration) {})
	}
	return max(took-b.network, time.Microsecond)
}

// ping takes the fastest of three round trips, because one may have to connect first. Errors are
// left to the next fetch to report.
func (b *readBudget) ping(pinger driver.Pinger, measured func(network time.Duration)) {
	b.pinged = true
	b.Loop.Query(pingEvery, func(ctx context.Context) func() {
		var network [3]time.Duration
		for i := range network {
			began := time.Now()
			trips, err := pinger.Ping(ctx)
			if err != nil {
				return func() {}
			}
			network[i] = time.Since(began) * time.Duration(trips)
		}
		return func() {
			b.network = slices.Min(network[:])
			measured(b.network)
		}
	})
}
