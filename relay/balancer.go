package relay

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/liveness"
)

// balancer decides which lanes this relay should claim or give up. It owns the pace of a
// handoff (handoff.go).
//
// Every relay computes the same shares from the same rows, so none has to lead. A relay with
// less than its share claims free lanes. One with more releases lanes as they fall idle, without
// draining the outbox. If all keys share one lane, one relay owns all lanes and the others stand by.
type balancer struct {
	*env
	connection *connection
	detector   *liveness.Detector

	handingOff bool
	since      time.Time // when the handoff began or ended
	step       int       // the lanes to hand off at the next renewal

	lacking     int       // the lanes that were missing from this relay's share at the last plan
	expectUntil time.Time // until when the other relays are expected to release them
}

// A relay sees free lanes only when it renews its lease, and their events wait until then.
const (
	// sharedRenewal is the longest time between renewals while the outbox has other relays.
	sharedRenewal = 2 * time.Second
	// expectantRenewal is that time while this relay waits for lanes.
	expectantRenewal = 250 * time.Millisecond
)

// nextPlan returns the latest time for the next renewal.
func (b *balancer) nextPlan(members []Member, now time.Time) time.Time {
	switch {
	case len(members) == 1 || b.db.Claim == ClaimCompeting:
		return now.Add(b.cfg.Lease)
	case b.lacking > 0 && b.connection.server.Lanes && now.Before(b.expectUntil):
		return now.Add(expectantRenewal)
	}
	return now.Add(sharedRenewal)
}

// plan returns the lanes to claim, or the number of lanes to give up. The first member is this
// relay, and releasing is the number of lanes that it is already giving up.
func (b *balancer) plan(members []Member, releasing int, now time.Time) (claim Lanes, giveUp int) {
	free := AllLanes
	for _, m := range members {
		free = free.Minus(m.Lanes)
	}
	sharing, probing := b.candidates(members)
	owned, share := members[0].Lanes.Len(), b.share(members, sharing, probing)
	if lacking := max(share-owned, 0); lacking != b.lacking {
		// The wait is bounded, because relays with different settings may never agree on the shares.
		b.lacking, b.expectUntil = lacking, now.Add(b.cfg.Lease)
	}
	// After an eviction this relay takes all free lanes, so that none waits for a peer's next
	// renewal, or for a peer that has died too. It gives up the excess afterwards.
	if b.detector.TakeInheritance() && free != (Lanes{}) && indexOf(sharing, members[0]) >= 0 {
		return free, 0
	}
	excess := b.pace(max(owned-releasing-share, 0), members, sharing, now)
	switch {
	case b.db.Claim == ClaimCompeting: // the lanes only choose the relay that does maintenance
		return free, 0
	case !b.connection.server.Lanes:
		if free == AllLanes && share > 0 {
			return AllLanes, 0
		}
		if share == 0 && excess > 0 && b.handingOff {
			return Lanes{}, owned
		}
		return Lanes{}, 0
	case owned < share && free != Lanes{}:
		return firstLanes(free, share-owned), 0
	}
	return Lanes{}, excess
}

// candidates returns the live relays that get a share, and those that get one lane for a recovery probe.
func (b *balancer) candidates(members []Member) (sharing, probing []Member) {
	live := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !b.detector.LooksAlive(vitals(m), time.Now()) })
	for _, m := range live {
		switch {
		case m.handsOff(live):
		case m.probes():
			probing = append(probing, m)
		default:
			sharing = append(sharing, m)
		}
	}
	switch {
	case len(sharing) > 0:
		return sharing, probing
	case len(probing) > 0:
		return probing, nil
	}
	return live, nil
}

// share is the number of lanes that this relay should own.
func (b *balancer) share(members, sharing, probing []Member) int {
	most := 1                                                                                          // if all relays tail the log
	if slices.ContainsFunc(members, func(m Member) bool { return m.Read == ReadPoll && m.Beat > 0 }) { // else it has not said yet
		most = b.cfg.Active
	}
	if most > 0 || !b.connection.server.Lanes {
		probing = nil
	}
	// Relays that own lanes stay active. Ties go by name, so that all relays see the same order.
	byName := func(a, b Member) int { return cmp.Compare(a.Instance, b.Instance) }
	active := slices.SortedFunc(slices.Values(sharing), func(a, b Member) int {
		return cmp.Or(cmp.Compare(min(b.Lanes.Len(), 1), min(a.Lanes.Len(), 1)), byName(a, b))
	})
	if most > 0 {
		active = active[:min(len(active), most)]
	}
	slices.SortFunc(active, byName)
	lanes, i := AllLanes.Len()-len(probing), indexOf(active, members[0])
	switch {
	case i >= 0 && i < lanes%len(active):
		return lanes/len(active) + 1
	case i >= 0:
		return lanes / len(active)
	case indexOf(probing, members[0]) >= 0:
		return 1
	}
	return 0
}

// pace returns how many of the excess lanes to give up at this renewal: all, unless they go in a handoff.
func (b *balancer) pace(excess int, members, sharing []Member, now time.Time) int {
	self, trial := &members[0], trialLeases*b.cfg.Lease
	if indexOf(sharing, *self) >= 0 || self.probes() && !self.handsOff(members) {
		if b.handingOff {
			b.handingOff, b.since = false, now
			b.log.Info("destination no longer better served by another relay: lanes shared again")
		}
		return excess
	}
	if !b.handingOff {
		if !b.since.IsZero() && now.Sub(b.since) < trial {
			return 0
		}
		b.handingOff, b.since, b.step = true, now, 1
		b.log.Warn("destination unreachable here and not for another relay: giving lanes up", "instance", self.Instance)
	}
	if now.Sub(b.since) >= trial {
		b.step = min(2*b.step, AllLanes.Len())
	}
	return min(excess, b.step)
}

func indexOf(members []Member, m Member) int {
	return slices.IndexFunc(members, func(other Member) bool { return other.Instance == m.Instance })
}

func firstLanes(l Lanes, n int) (first Lanes) {
	for _, lane := range l.List()[:min(n, l.Len())] {
		first.Add(lane)
	}
	return first
}
