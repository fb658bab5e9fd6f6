package relay

import "time"

// detector owns what this relay has seen of the other relays' heartbeats, and finds dead relays.
//
// A relay is dead if its heartbeat has not changed for a lease, by this process's monotonic
// clock. No wall clock is compared, so a stepped clock neither kills a relay nor keeps it alive.
type detector struct {
	lease  time.Duration
	seen   map[string]*heartbeat
	looked time.Time
	// crashed says that the next lanes that this relay gains may be those of a crashed relay.
	crashed bool
}

// heartbeat is another relay's heartbeat, and since when it has been unchanged.
type heartbeat struct {
	epoch, beat int64
	since       time.Time
	hadLanes    bool
}

// renewalsPerLease is how often a relay renews its lease, and looks at the others, within one lease.
const renewalsPerLease = 5

func (d *detector) reset() { d.seen = map[string]*heartbeat{} }

// look takes the other relays from a renewal. It returns one that is dead, or nil and the
// earliest time at which one may be.
func (d *detector) look(others []Member, now time.Time) (dead *Member, again time.Time) {
	// Time in which this relay could not look does not count. Usually the database was
	// unavailable, so nobody could renew, and the first relay back would evict all the others.
	if blind := now.Sub(d.looked) - 2*(d.lease/renewalsPerLease); !d.looked.IsZero() && blind > 0 {
		for _, h := range d.seen {
			h.since = h.since.Add(blind)
		}
	}
	d.looked, again = now, now.Add(d.lease)
	present := map[string]bool{}
	for i, m := range others {
		present[m.Instance] = true
		switch h := d.unchanged(&m); {
		case h == nil:
			d.seen[m.Instance] = &heartbeat{m.Epoch, m.Beat, now, m.Lanes != Lanes{}}
		case now.Sub(h.since) >= d.lease:
			return &others[i], again
		default:
			again = earliest(again, h.since.Add(d.lease))
		}
	}
	for instance, h := range d.seen {
		if !present[instance] {
			delete(d.seen, instance)
			// A relay that leaves in good order beats until then. This one was evicted by a peer.
			d.crashed = d.crashed || h.hadLanes && now.Sub(h.since) > d.lease/2
		}
	}
	return nil, again
}

func (d *detector) unchanged(m *Member) *heartbeat {
	if h := d.seen[m.Instance]; h != nil && h.epoch == m.Epoch && h.beat == m.Beat {
		return h
	}
	return nil
}

// looksAlive reports whether a relay's heartbeat still moves. Lanes that are handed to a relay
// that was just killed would lie idle for a lease.
func (d *detector) looksAlive(m *Member) bool {
	h := d.unchanged(m)
	return h == nil || time.Since(h.since) < d.lease*3/4
}

func (d *detector) evicted(m Member) { d.crashed = d.crashed || m.Lanes != Lanes{} }
func (d *detector) forget(m Member)  { delete(d.seen, m.Instance) }

// takeCrash reports, once, that lanes which were just gained call for a slow start.
func (d *detector) takeCrash() (crashed bool) {
	crashed, d.crashed = d.crashed, false
	return crashed
}
