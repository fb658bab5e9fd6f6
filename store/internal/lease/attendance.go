package lease

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/postrider/postrider/internal/stored/heartbeat"
	"github.com/postrider/postrider/relay"
)

// Attendance records the leases that one store attends for, see [relay.Attender]. There may be
// several, because relays can share a store. The locks themselves belong to the store. The zero
// value is ready to use, and its methods are safe for concurrent use.
type Attendance struct {
	mu     sync.Mutex
	leases map[relay.Fence]bool // whether the last Attend held the lock
}

// Locks are the leases whose locks a connection or a file descriptor holds.
type Locks map[relay.Fence]bool

// Key names the lock of a lease.
func Key(f relay.Fence) int64 { return heartbeat.LockKey(f.Instance, f.Epoch) }

// Attend implements [relay.Attender] with try. That function takes the lock of f, reports
// whether it holds it, and returns the instances of the watched relays whose locks are free.
// The leases of this store are not watched: a holder cannot tell its own lock from a free one.
func (a *Attendance) Attend(f relay.Fence, others []relay.Member, try func(watched []relay.Fence) (held bool, absent []string, err error)) ([]string, error) {
	held, absent, err := try(a.begin(f, others))
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, live := a.leases[f]; live {
		a.leases[f] = held && err == nil
	}
	if err != nil {
		return nil, err
	}
	return absent, nil
}

func (a *Attendance) begin(f relay.Fence, others []relay.Member) (watched []relay.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.leases == nil {
		a.leases = map[relay.Fence]bool{}
	}
	if _, known := a.leases[f]; !known {
		a.leases[f] = false
	}
	for _, m := range others {
		if _, ours := a.leases[m.Fence]; !ours {
			watched = append(watched, m.Fence)
		}
	}
	return watched
}

// Renew implements [relay.Leaser].Renew with renew, which gets the lowest bit of the new beat.
// Afterwards it ends the leases that have no row any more.
func (a *Attendance) Renew(f relay.Fence, renew func(attends int64) ([]relay.Member, error)) ([]relay.Member, error) {
	a.mu.Lock()
	var attends int64
	if a.leases[f] {
		attends = 1
	}
	// A lease that begins during the renewal may be missing from its result.
	before := slices.Collect(maps.Keys(a.leases))
	a.mu.Unlock()

	members, err := renew(attends)
	if errors.Is(err, relay.ErrLeaseLost) {
		a.End(f)
	}
	if err != nil {
		return nil, err
	}
	for _, known := range before {
		if !slices.ContainsFunc(members, func(m relay.Member) bool { return m.Fence == known }) {
			a.End(known)
		}
	}
	return members, nil
}

// End records that a lease is over.
func (a *Attendance) End(f relay.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.leases, f)
}

// Ended returns those of the locks whose leases are over. The caller must release them.
func (a *Attendance) Ended(locks Locks) (ended []relay.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for f := range locks {
		if _, live := a.leases[f]; !live {
			ended = append(ended, f)
		}
	}
	return ended
}
