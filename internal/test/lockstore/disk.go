package lockstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// ErrNoSpace is the refusal of a full disk.
var ErrNoSpace = errclass.Trouble(errors.New("could not extend file"), "database: no space left")

// Fullness says which writes a full disk refuses. Each level includes those before it.
type Fullness int

// The levels.
const (
	NoMarks     Fullness = iota // marks, dead letters, copies and promotions
	NoLanes                     // changes of a lane's owner
	OnlyDeletes                 // joins and renewals
	NoCommits                   // deletions
)

// Disk is the disk of one database, with its spare lease. The zero value has space.
type Disk struct {
	mu     sync.Mutex
	level  Fullness
	until  time.Time
	holder *store
	heldAt time.Time

	cut      *store // it cannot have the spare lease before cutUntil
	cutUntil time.Time
	cutErr   error
}

// spareLasts stands in for the end of a crashed holder's session.
const spareLasts = 30 * time.Second

// Fill makes the disk full for a time.
func (d *Disk) Fill(level Fullness, lasts time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.level, d.until = level, time.Now().Add(lasts)
}

// CutHolder ends the session that has the spare lease. For a time, its relay then asks in vain, and gets err.
func (d *Disk) CutHolder(lasts time.Duration, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cut, d.cutUntil, d.cutErr = d.holder, time.Now().Add(lasts), err
	d.holder, d.heldAt = nil, time.Time{}
}

func (d *Disk) refuses(level Fullness) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.level >= level && time.Now().Before(d.until)
}

func (d *Disk) refusesSettlement(b storeapi.Settlement) bool {
	return len(b.Marks)+len(b.Dead) > 0 && d.refuses(NoMarks) || len(b.Delivered) > 0 && d.refuses(NoCommits)
}

func (s *store) HoldSpare(context.Context) (bool, []driver.Member, error) {
	d := &s.locks.Disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cut == s && time.Now().Before(d.cutUntil) {
		return false, slices.Clone(s.Members()), d.cutErr
	}
	if d.holder == s || time.Since(d.heldAt) > spareLasts {
		d.holder, d.heldAt = s, time.Now()
	}
	return d.holder == s, slices.Clone(s.Members()), nil
}

func (s *store) DropSpare(context.Context) error {
	d := &s.locks.Disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.holder == s {
		d.holder, d.heldAt = nil, time.Time{}
	}
	return nil
}

func (s *store) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (storeapi.Claimed, error) {
	var refusal error
	n, err := s.Store.Compete(ctx, q, func(ctx context.Context, rows []storeapi.Row) storeapi.Settlement {
		b := publish(ctx, rows)
		if s.locks.Disk.refusesSettlement(b) {
			b, refusal = storeapi.Settlement{}, ErrNoSpace
		}
		return b
	})
	return n, errors.Join(err, refusal)
}

func (s *store) Promote(ctx context.Context, limit int) (storeapi.Promoted, error) {
	if s.locks.Disk.refuses(NoMarks) {
		return storeapi.Promoted{}, ErrNoSpace
	}
	return s.Store.Promote(ctx, limit)
}

func (s *store) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	if s.locks.Disk.refuses(OnlyDeletes) {
		return driver.Fence{}, ErrNoSpace
	}
	return s.Store.Join(ctx, m)
}

func (s *store) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	if s.locks.Disk.refuses(OnlyDeletes) {
		return nil, ErrNoSpace
	}
	return s.Store.Renew(ctx, f, report)
}

func (s *store) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	if s.locks.Disk.refuses(NoLanes) {
		return driver.Lanes{}, ErrNoSpace
	}
	return s.Store.Claim(ctx, f, lanes)
}

func (s *store) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error) {
	if s.locks.Disk.refuses(NoLanes) {
		return false, ErrNoSpace
	}
	return s.Store.Evict(ctx, f, dead)
}

func (s *store) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	if s.locks.Disk.refuses(NoLanes) {
		return ErrNoSpace
	}
	return s.Store.Release(ctx, f, lanes)
}

func (s *store) Leave(ctx context.Context, f driver.Fence) error {
	if s.locks.Disk.refuses(NoLanes) {
		return ErrNoSpace
	}
	return s.Store.Leave(ctx, f)
}
