package mysql

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/lease"
)

// namedLocks is what a Store remembers between two calls of Attend.
type namedLocks struct {
	mu sync.Mutex
	// asked are the locks that the connection of the leases may hold. The server is asked each
	// time, because that connection can be replaced without notice.
	asked lease.Locks
	// single is the server that was found to be no node of a Galera cluster.
	single *facts
}

// Attend implements relay.Attender. The relay holds a named lock on the connection of the
// leases. It is unsupported on Galera, where each node has its own locks.
func (s *Store) Attend(ctx context.Context, f relay.Fence, others []relay.Member) ([]string, error) {
	absent, err := s.attendance.Attend(f, others, func(watched []relay.Fence) (held bool, absent []string, err error) {
		err = s.lease(ctx, "attend", func(ctx context.Context, c *conn) (err error) {
			held, absent, err = s.attend(ctx, c, f, watched)
			return err
		})
		return held, absent, err
	})
	switch errorCode(err) {
	case 1064, 1105, 1227, 1235, 1305, 1370: // not understood, prohibited, not supported, no such function, denied
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return absent, err
}

func (s *Store) attend(ctx context.Context, c *conn, f relay.Fence, watched []relay.Fence) (held bool, absent []string, err error) {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	if err := s.refuseGalera(ctx, c); err != nil {
		return false, nil, err
	}
	if s.locks.asked == nil {
		s.locks.asked = lease.Locks{}
	}
	s.locks.asked[f] = true

	var list []statement
	for _, ended := range s.attendance.Ended(s.locks.asked) {
		list = append(list, statement{bind(queryUnlock, lockName(ended)), func(row) error {
			delete(s.locks.asked, ended)
			return nil
		}})
	}
	name := lockName(f)
	list = append(list, statement{bind(queryLock, name, name, name), func(v row) error {
		held = integer(v[0]) == 1
		return nil
	}})
	for _, other := range watched {
		list = append(list, statement{bind(queryLockIsFree, lockName(other)), func(v row) error {
			if integer(v[0]) == 1 {
				absent = append(absent, other.Instance)
			}
			return nil
		}})
	}
	// The transaction keeps a proxy from sending these statements to a replica.
	err = c.queryAll(ctx, beginWrite, list)
	return held, absent, err
}

// refuseGalera asks the server once after each Open. The caller holds s.locks.mu.
func (s *Store) refuseGalera(ctx context.Context, c *conn) error {
	server := s.opened.Load()
	if s.locks.single == server {
		return nil
	}
	galera := false
	if err := c.query(ctx, queryGalera, func(v row) error { galera = text(v[1]) == "ON"; return nil }); err != nil {
		return err
	}
	if galera {
		return fmt.Errorf("named locks in a Galera cluster: %w", errors.ErrUnsupported)
	}
	s.locks.single = server
	return nil
}

// lockName stays well below the limit of 64 characters.
func lockName(f relay.Fence) textValue {
	return textValue(fmt.Sprintf("postrider.relay.%016x", lease.Key(f)))
}
