package memory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// member is a lease row. The lanes stand in the lane table.
type member struct {
	driver.Member
	joinedAt time.Time
	beatAt   time.Time
	session  *Store // with which it attends, if it does
}

// lane is a row of the lane table. Its epoch grows with each change of owner.
type lane struct {
	owner string
	epoch int64
}

func (t *tables) live(f driver.Fence) bool {
	m := t.members[f.Instance]
	return m != nil && m.Epoch == f.Epoch
}

func (t *tables) check(f driver.Fence) error {
	if !t.live(f) {
		return fmt.Errorf("relay %q, epoch %d: %w", f.Instance, f.Epoch, errclass.ErrLeaseLost)
	}
	return nil
}

// end removes a lease row and frees its lanes.
func (t *tables) end(instance string) {
	delete(t.members, instance)
	for i := range t.lanes {
		if t.lanes[i].owner == instance {
			t.lanes[i] = lane{epoch: t.lanes[i].epoch + 1}
		}
	}
}

// Join implements [storeapi.Leaser]. A relay that joins again under the same
// instance starts from nothing: its former lease ends.
func (s *Store) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	return call(ctx, s, "Join", func() (driver.Fence, error) {
		t := &s.tables
		for _, other := range t.members {
			if other.Protocol != m.Protocol && time.Since(other.beatAt) >= m.Lease {
				t.end(other.Instance)
			} else if storeapi.AreRivals(m, other.Member) {
				return driver.Fence{}, storeapi.KeptOut(m, other.Member)
			}
		}
		t.end(m.Instance)
		t.epochs++
		m.Epoch, m.Beat, m.Lanes, m.Lease, m.Report = t.epochs, 0, driver.Lanes{}, 0, ""
		t.members[m.Instance] = &member{Member: m, joinedAt: time.Now(), beatAt: time.Now()}
		return m.Fence, nil
	})
}

// Convert implements [storeapi.Leaser]. No other release has written to this database.
func (s *Store) Convert(ctx context.Context) error {
	return exec(ctx, s, "Convert", func() error { return nil })
}

// Places implements [storeapi.Leaser].
func (s *Store) Places(ctx context.Context) (string, error) {
	return call(ctx, s, "Places", func() (string, error) { return s.tables.places, nil })
}

// SetPlaces implements [storeapi.Leaser].
func (s *Store) SetPlaces(ctx context.Context, record string) error {
	return exec(ctx, s, "SetPlaces", func() error {
		s.tables.places = record
		return nil
	})
}

// Renew implements [storeapi.Leaser].
func (s *Store) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	return call(ctx, s, "Renew", func() ([]driver.Member, error) {
		t := &s.tables
		if err := t.check(f); err != nil {
			return nil, err
		}
		m := t.members[f.Instance]
		m.Beat++
		m.Report, m.Attends, m.beatAt = report, m.session != nil, time.Now()
		return t.list(f.Instance), nil
	})
}

// Attend implements [storeapi.Attender], if Config.Sessions is set.
func (s *Store) Attend(ctx context.Context, f driver.Fence, others []driver.Member) ([]string, error) {
	if !s.cfg.Sessions {
		return nil, errors.ErrUnsupported
	}
	return call(ctx, s, "Attend", func() (absent []string, _ error) {
		if s.tables.live(f) {
			s.tables.members[f.Instance].session = s
		}
		for _, other := range others {
			if m := s.tables.members[other.Instance]; m == nil || m.session == nil || m.session.isClosed() {
				absent = append(absent, other.Instance)
			}
		}
		return absent, nil
	})
}

// list returns the members with their lanes: the first one given, then the
// others by name.
func (t *tables) list(first string) []driver.Member {
	var out []driver.Member
	for _, m := range t.members {
		row := m.Member
		row.Silent = time.Since(m.beatAt)
		for i := range t.lanes {
			if t.lanes[i].owner == m.Instance {
				row.Lanes.Add(uint8(i))
			}
		}
		out = append(out, row)
	}
	rank := func(m driver.Member) int {
		if m.Instance == first {
			return 0
		}
		return 1
	}
	slices.SortFunc(out, func(a, b driver.Member) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Instance, b.Instance))
	})
	return out
}

// Evict implements [storeapi.Leaser].
func (s *Store) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error) {
	return call(ctx, s, "Evict", func() (bool, error) {
		t := &s.tables
		if err := t.check(f); err != nil {
			return false, err
		}
		m := t.members[dead.Instance]
		if m == nil || m.Epoch != dead.Epoch || m.Beat != dead.Beat {
			return false, nil
		}
		t.end(dead.Instance)
		return true, nil
	})
}

// Claim implements [storeapi.Leaser].
func (s *Store) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	return call(ctx, s, "Claim", func() (took driver.Lanes, err error) {
		t := &s.tables
		if err := t.check(f); err != nil {
			return took, err
		}
		for _, i := range lanes.List() {
			if t.lanes[i].owner == "" {
				t.lanes[i] = lane{f.Instance, t.lanes[i].epoch + 1}
				took.Add(i)
			}
		}
		return took, nil
	})
}

// Release implements [storeapi.Leaser].
func (s *Store) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	return exec(ctx, s, "Release", func() error {
		t := &s.tables
		if err := t.check(f); err != nil {
			return err
		}
		for _, i := range lanes.List() {
			if t.lanes[i].owner == f.Instance {
				t.lanes[i] = lane{epoch: t.lanes[i].epoch + 1}
			}
		}
		return nil
	})
}

// Leave implements [storeapi.Leaser]. Leaving a lease that has ended is no error.
func (s *Store) Leave(ctx context.Context, f driver.Fence) error {
	return exec(ctx, s, "Leave", func() error {
		if s.tables.live(f) {
			s.tables.end(f.Instance)
		}
		return nil
	})
}
