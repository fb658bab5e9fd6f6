package lease

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/stored/heartbeat"
	"github.com/postrider/postrider/relay/driver"
)

// Attendance records the leases that one store attends for, see [storeapi.Attender]. There may be
// several, because relays can share a store. The locks themselves belong to the store. The zero
// value is ready to use, and its methods are safe for concurrent use.
type Attendance struct {
	mu     sync.Mutex
	leases map[driver.Fence]bool // whether the last Attend held the lock
}

// Locks are the leases whose locks a connection or a file descriptor holds.
type Locks map[driver.Fence]bool

// Key names the lock of a lease.
func Key(f driver.Fence) int64 { return heartbeat.LockKey(f.Instance, f.Epoch) }

// Attend implements [storeapi.Attender] with try. That function takes the lock of f, reports
// whether it holds it, and returns the instances of the watched relays whose locks are free.
// The leases of this store are not watched: a holder cannot tell its own lock from a free one.
func (a *Attendance) Attend(f driver.Fence, others []driver.Member, try func(watched []driver.Fence) (held bool, absent []string, err error)) ([]string, error) {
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

func (a *Attendance) begin(f driver.Fence, others []driver.Member) (watched []driver.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.leases == nil {
		a.leases = map[driver.Fence]bool{}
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

// Renew implements [storeapi.Leaser].Renew with renew, which gets the lowest bit of the new beat.
// Afterwards it ends the leases that have no row any more.
func (a *Attendance) Renew(f driver.Fence, renew func(attends int64) ([]driver.Member, error)) ([]driver.Member, error) {
	a.mu.Lock()
	var attends int64
	if a.leases[f] {
		attends = 1
	}
	// A lease that begins during the renewal may be missing from its result.
	before := slices.Collect(maps.Keys(a.leases))
	a.mu.Unlock()

	members, err := renew(attends)
	if errors.Is(err, errclass.ErrLeaseLost) {
		a.End(f)
	}
	if err != nil {
		return nil, err
	}
	for _, known := range before {
		if !slices.ContainsFunc(members, func(m driver.Member) bool { return m.Fence == known }) {
			a.End(known)
		}
	}
	return members, nil
}

// End records that a lease is over.
func (a *Attendance) End(f driver.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.leases, f)
}

// Ended returns those of the locks whose leases are over. The caller must release them.
func (a *Attendance) Ended(locks Locks) (ended []driver.Fence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for f := range locks {
		if _, live := a.leases[f]; !live {
			ended = append(ended, f)
		}
	}
	return ended
}
