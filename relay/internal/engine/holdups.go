package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// holdups lists the topics for customers in which this relay keeps events waiting, the longest wait first.
// A wait counts from its start, because its oldest event may belong to a dead customer.
func (p *pump) holdups(now time.Time) (all []selfreport.Holdup) {
	before, locks := p.waitingSince, append(p.settler.Locks().Report(), p.competitor.Locks()...)
	p.waitingSince = map[string]time.Time{}
	if !p.membership.Delivers() {
		return nil
	}
	behind, blocked := p.behindSchedule(now), p.screen.BlockedTopics(p.membership.OwnsRow, now)
	for t := range p.router.Topics() {
		if t.Route == nil || !destination.ServesCustomers(t.Route.Adapter) {
			continue
		}
		locked := slices.ContainsFunc(locks, func(l selfreport.Lock) bool { return l.Topic == t.Name })
		if !locked && !p.router.Waits(t) && !behind[t] && !blocked[t.Name] {
			continue
		}
		p.waitingSince[t.Name] = cmp.Or(before[t.Name], now)
		waited := now.Sub(p.waitingSince[t.Name])
		if waited >= time.Second {
			all = append(all, selfreport.Holdup{Topic: t.Name, Seconds: int64(waited.Seconds())})
		}
	}
	slices.SortFunc(all, func(a, b selfreport.Holdup) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return all
}

// behindAfter is the age from which an event that could be sent shows that the relay does not keep up.
const behindAfter = 5 * time.Second

// behindSchedule returns the topics with an old event that only the relay's own limits keep from its
// customer: the rate limit, or the requests to other customers.
func (p *pump) behindSchedule(now time.Time) map[*destinations.Topic]bool {
	behind, throttled := map[*destinations.Topic]bool{}, p.throttle.NextBatch().After(now)
	old := p.connection.InDatabase(now).Add(-behindAfter)
	for it := range p.buffer.Items() {
		d := it.Dest
		if d == nil || !it.IsNext() || !it.Row.Queued.Before(old) {
			continue
		}
		healthy := d.IsCustomer() && d.IsClosed() && d.Failure() == nil
		unhindered := d.Load.Batches == 0 || throttled && !d.Load.Silent(now)
		if healthy && unhindered && !it.IsRetry() {
			behind[it.Queue.Topic] = true
		}
	}
	return behind
}

// allHoldups adds those of the other relays, because only one relay reports an outbox's ages.
func (p *pump) allHoldups(now time.Time) *[]selfreport.Holdup {
	all := p.holdups(now)
	for _, other := range p.membership.Balancer().Others() {
		all = append(all, other.Report.Holdups...)
	}
	return &all
}
