// Package liveness finds the dead relays of an outbox. It reads no clock and evicts nobody. There are
// two kinds of evidence:
//
//   - A relay's heartbeat has not changed for a lease, by this process's monotonic clock. At its
//     first look, a process also counts the silence that the database reports. Otherwise relays
//     that each live less than a lease would never evict a dead one. Later looks ignore the
//     database's clock, so a step of that clock cannot evict a relay again and again.
//   - A relay that attends, by holding a lock in its database session, has been absent for absentFor.
package liveness

import (
	"slices"
	"time"
)

// Member is what a relay's lease row says about it.
type Member struct {
	Instance    string
	Epoch, Beat int64
	HasLanes    bool
	// Silent is the time since its last renewal by the database's clock, or 0 if that is not known.
	Silent time.Duration
	// Lease replaces the detector's lease for this relay if it is longer.
	Lease time.Duration
}

// Detector owns what this relay has seen of the other relays. It is not safe for concurrent use.
type Detector struct {
	// Wary asks for a slow start whenever lanes are gained, because another relay has seen a crash. That
	// relay may pass on lanes whose crash this one has not seen.
	Wary bool

	lease  time.Duration
	seen   map[string]*heartbeat
	looked time.Time
	// Until blindUntil, absence counts for nothing: this relay's own connection broke, so all may have.
	blindUntil time.Time
	// crashed says that the next lanes that this relay gains may be those of a crashed relay.
	crashed bool
	// crashSeen is the look at which this relay last found a crash.
	crashSeen time.Time
	// inherits says that this relay has just freed the lanes of a dead one.
	inherits bool
}

// heartbeat is another relay's heartbeat, and since when it has been unchanged.
type heartbeat struct {
	epoch, beat int64
	since       time.Time
	lease       time.Duration // the longer of the detector's and its own
	hadLanes    bool

	absentSince time.Time // zero while it attends
	gone        bool      // it has been absent for absentFor
	// abandoned says that its lease row was still there when it was absent. A relay that stops
	// in good order removes the row first.
	abandoned bool
}

const (
	// RenewalsPerLease is how often a relay renews its lease, and looks at the others, within one lease.
	RenewalsPerLease = 5
	// absentFor leaves a live relay the time to replace a broken connection.
	absentFor = time.Second
	// crashNews covers the restart of a process that keeps crashing, which Kubernetes delays for up to that long.
	crashNews = 5 * time.Minute
)

// New returns a detector for relays whose leases have the given length.
func New(lease time.Duration) *Detector {
	return &Detector{lease: lease, seen: map[string]*heartbeat{}}
}

// Look takes the other relays from a renewal. It returns the index of one that is dead, or -1 and
// the earliest time at which one may be.
func (d *Detector) Look(others []Member, now time.Time) (dead int, again time.Time) {
	first := d.looked.IsZero()
	// Time in which this relay could not look does not count. Usually the database was
	// unavailable, so nobody could renew, and the first relay back would evict all the others.
	if blind := now.Sub(d.looked) - 2*(d.lease/RenewalsPerLease); !first && blind > 0 {
		for _, h := range d.seen {
			h.since = h.since.Add(blind)
		}
	}
	d.looked, dead, again = now, -1, now.Add(d.lease)
	present := map[string]bool{}
	for i, m := range others {
		present[m.Instance] = true
		h := d.unchanged(m)
		if h == nil {
			h = &heartbeat{epoch: m.Epoch, beat: m.Beat, since: now}
			if d.seen[m.Instance] = h; first {
				h.since = now.Add(-max(m.Silent, 0))
			}
		}
		h.hadLanes, h.abandoned, h.lease = m.HasLanes, !h.absentSince.IsZero(), max(d.lease, m.Lease)
		if expires := h.since.Add(h.lease); h.gone || !now.Before(expires) {
			dead = i
		} else if expires.Before(again) {
			again = expires
		}
	}
	for instance, h := range d.seen {
		if !present[instance] {
			delete(d.seen, instance)
			// A relay that leaves in good order beats until then. This one was evicted by a peer.
			evicted := h.abandoned || now.Sub(h.since) > h.lease/2
			if h.hadLanes && evicted {
				d.crashed, d.crashSeen = true, now
			}
		}
	}
	return dead, again
}

// Watched takes which of the watched relays are absent. It reports whether that calls for a look.
func (d *Detector) Watched(watched []Member, absent []string, now time.Time) (news bool) {
	for _, m := range watched {
		switch h := d.unchanged(m); {
		case h == nil:
		case !slices.Contains(absent, m.Instance) || now.Before(d.blindUntil):
			h.absentSince, h.gone, h.abandoned = time.Time{}, false, false
		case h.absentSince.IsZero():
			h.absentSince, news = now, true
		case !h.gone && now.Sub(h.absentSince) >= absentFor:
			h.gone, news = true, true
		}
	}
	return news
}

// Blinded is told that this relay could not watch.
func (d *Detector) Blinded(now time.Time) {
	d.blindUntil = now.Add(d.lease)
	for _, h := range d.seen {
		h.absentSince, h.gone, h.abandoned = time.Time{}, false, false
	}
}

func (d *Detector) unchanged(m Member) *heartbeat {
	if h := d.seen[m.Instance]; h != nil && h.epoch == m.Epoch && h.beat == m.Beat {
		return h
	}
	return nil
}

// LooksAlive reports whether a relay's heartbeat still moves. Lanes that are left to a relay
// that was just killed would lie idle until its eviction.
func (d *Detector) LooksAlive(m Member, now time.Time) bool {
	h := d.unchanged(m)
	return h == nil || h.absentSince.IsZero() && now.Sub(h.since) < h.lease/RenewalsPerLease*3/2
}

// Evicted is told that this relay has evicted m.
func (d *Detector) Evicted(m Member) {
	delete(d.seen, m.Instance)
	if m.HasLanes {
		d.crashed, d.inherits, d.crashSeen = true, true, d.looked
	}
}

// Missed is told that an eviction has changed nothing. The relay gets a new lease's time, because it may have
// renewed. If the next look does not find it, a peer has evicted it first.
func (d *Detector) Missed(m Member) {
	d.seen[m.Instance] = &heartbeat{epoch: m.Epoch, beat: m.Beat, since: d.looked, hadLanes: m.HasLanes, abandoned: true}
}

// TakeCrash reports, once, that lanes which were just gained call for a slow start.
func (d *Detector) TakeCrash() (crashed bool) {
	crashed, d.crashed = d.crashed, false
	return crashed || d.Wary
}

// SawCrash reports whether this relay has found a crash so lately that its lanes may still be moving.
func (d *Detector) SawCrash(now time.Time) bool {
	return !d.crashSeen.IsZero() && now.Sub(d.crashSeen) < crashNews
}

// TakeInheritance reports, once, that this relay has freed the lanes of a dead one.
func (d *Detector) TakeInheritance() (inherits bool) {
	inherits, d.inherits = d.inherits, false
	return inherits
}
