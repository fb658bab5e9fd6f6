package membership

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/driver"
)

// # Lanes on a full disk
//
// Joining, renewing, claiming and evicting can all need space, which only the delivery of the backlog
// would free. So after each such refusal, the relay asks for the store's [storeapi.SpareLease]. Its one
// holder borrows every lane that no renewing relay owns, for the length of a lease. It keeps trying the
// refused statement, and frees the spare lease once the table shows all its lanes.
//
// The lock ends with a session, which one statement that times out is enough to lose. Only the holder
// knows the outcomes that it could not record, so it gets the length of a lease to take the lock again.
// It keeps its lanes for that long, and a relay that finds the lock newly free leaves it alone for as long.
//
// Other relays cannot see which lanes are borrowed. When space returns, they may serve such a lane
// until the holder's next renewal, which causes duplicates and keeps the order.
//
// A relay that starts on a full disk thus delivers too, as long as the server accepts its connections. An
// event whose type has no handler in this relay still waits, because without a lease the relay cannot learn
// whether another has one.
//
// The store of an adopted table has no spare lease, so a relay that starts on one waits for space.

// borrow follows a statement about the lease that has failed for lack of space.
func (m *Membership) borrow(refusal error) {
	m.nextRenew = instant.Later(m.nextRenew, time.Now().Add(m.tick()/4)) // the server logs each refusal
	m.judgePlaces()                                                      // a move between ports of loopback may have waited long enough
	unwilling := m.balancer.StandsBy() || m.Loop.Stopping() && !m.holdsSpare
	if m.spare == nil || unwilling {
		m.dropSpare()
		return
	}
	sent, term, onlyLooks := time.Now(), m.term, m.spareElsewhere
	if sent.Before(m.spareLeftUntil) {
		return
	}
	m.busy, m.askedSpare = true, sent
	places := m.preparePlaces()
	m.Loop.Statement(m.cfg.Lease/2, func(ctx context.Context) func() {
		held, members, err := m.spare.HoldSpare(ctx)
		if err == nil && held {
			err = places.exchange(ctx, false)
		}
		vacated := held && onlyLooks
		if vacated {
			err = m.spare.DropSpare(ctx)
			held = err != nil
		}
		return func() {
			if held && !m.holdsSpare {
				m.Log.Warn("no space for the lease: this relay delivers the lanes that no other serves",
					"error", errclass.SafeError(refusal), errclass.HintAttr(errclass.HintOf(refusal)))
			}
			unconfirmed := m.holdsSpare && !held && (err != nil || time.Now().Before(m.spareGoodUntil))
			m.holdsSpare = held || unconfirmed
			if m.term != term {
				return
			}
			m.busy = false
			m.takePlaces(places)
			switch {
			case err != nil:
				m.err = err
			case vacated:
				m.spareElsewhere, m.spareLeftUntil = false, time.Now().Add(m.cfg.Lease)
			case held:
				m.err, m.borrowed, m.spareGoodUntil = nil, storeapi.AllLanes, sent.Add(m.cfg.Lease)
				m.extend(sent)
				m.takeLanes(members)
			case unconfirmed:
				m.takeLanes(members)
			default:
				m.spareElsewhere, m.borrowed = true, driver.Lanes{}
				m.takeLanes(members)
			}
		}
	})
}

// dropSpare leaves the borrowed lanes to another relay, because this one cannot deliver.
func (m *Membership) dropSpare() {
	if !m.holdsSpare {
		return
	}
	m.setOwned(m.owned.Minus(m.borrowed))
	m.borrowed = driver.Lanes{}
	m.write(func(ctx context.Context, _ driver.Fence) error { return m.spare.DropSpare(ctx) }, func(err error) { m.holdsSpare = err != nil })
}

// takeLanes serves this relay's lanes in the table, and the borrowed ones that still have no live owner.
func (m *Membership) takeLanes(members []driver.Member) {
	var recorded driver.Lanes
	if m.balancer.StandsBy() {
		m.borrowed = driver.Lanes{}
	}
	for _, member := range members {
		if member.Instance == m.fence.Instance {
			recorded = member.Lanes
		} else if m.borrows() && !m.hasExpired(member) {
			m.borrowed = m.borrowed.Minus(member.Lanes)
		}
	}
	m.borrowed = m.borrowed.Minus(recorded)
	m.setOwned(recorded.Union(m.borrowed))
}

func (m *Membership) hasExpired(other driver.Member) bool {
	m.read(&other)
	return other.Silent > max(m.cfg.Lease, other.Lease)
}

// needsSpare also holds between two refusals, as while the lease of a dead relay runs out.
func (m *Membership) needsSpare(now time.Time) bool {
	return m.borrows() || now.Sub(m.askedSpare) < m.cfg.Lease
}

func (l *Lease) borrows() bool { return l.borrowed != driver.Lanes{} }
