package mysql

import (
	"context"
	"database/sql/driver"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
)

// waker wakes a quiet relay when the server commits anything (commits.go).
//
// Most commits are of other tables, and each ring costs a peek. Three rules bound that cost:
//
//   - It watches from a fetch that arms it until one that finds rows, so never for a busy relay.
//     It ignores FetchQuery.Disarm, or another table's commit would leave the relay deaf.
//   - It rests between two looks, and longer as the last event recedes.
//   - Without an event for watchFor, it closes its connection. An idle outbox is only polled.
type waker struct {
	db     *client
	tailer *tailer

	lastEvent atomic.Pointer[time.Time] // nil before the first
	armed     atomic.Bool
	signal    chan struct{} // armed was set
}

const (
	watchFor = time.Minute
	// busyFor is how long the connection stays while no fetch arms the waker.
	busyFor     = 5 * time.Second
	longestRest = 250 * time.Millisecond
)

// restAfter returns the time between two looks at the commits, for an outbox that has been quiet so long.
// It is 20 ms right after an event, and reaches its maximum of 250 ms after about eight seconds.
func restAfter(quiet time.Duration) time.Duration { return min(commitRest+quiet/32, longestRest) }

var (
	errNoDoorbell = fmt.Errorf("with the doorbell off, the outbox %w", storeapi.ErrPollingOnly)
	errNoGTIDs    = errclass.Hint(fmt.Errorf("a server without a binary log and GTIDs of its own %w", storeapi.ErrPollingOnly),
		"turn on log_bin and, on MySQL, gtid_mode, and restart the relays; in a replication group or a Percona XtraDB Cluster use read: tail; or set doorbell: off")
	errRationed = errclass.Hint(fmt.Errorf("under max_user_connections, an outbox without its own max_connections %w", storeapi.ErrPollingOnly),
		"set max_connections in the relay's databases, so that all relays stay within the user's limit; or set doorbell: off")
	errElsewhere = fmt.Errorf("an address that leads to several servers %w", storeapi.ErrPollingOnly)
)

// Listen implements storeapi.Waker. It needs no privilege, but the server must write a binary log with
// GTIDs. It has a connection only for a minute after an event.
func (s *Store) Listen(ctx context.Context, ring func()) error {
	for w := s.waker; ; {
		switch opened := s.db.opened.Load(); {
		case s.db.cfg.NoDoorbell:
			return errNoDoorbell
		case opened == nil:
			return errNotOpen
		case !opened.numbersCommits():
			return errNoGTIDs
		case w.rationed(opened.userLimit):
			return errRationed
		case w.armed.Load() && w.wanted():
			if err := w.watch(ctx, opened, ring); err != nil {
				return wrap("watch commits", err)
			}
			w.armed.Store(false)
			ring() // the relay must not sleep on
		}
		select {
		case <-w.signal:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Arm implements storeapi.Waker. It has nothing to do, because the arming by a fetch does not expire.
func (s *Store) Arm(context.Context) error { return nil }

// fetched is told of each fetch, and reports whether that has armed the waker.
func (w *waker) fetched(q storeapi.FetchQuery, f *storeapi.Fetched) bool {
	if len(f.Rows)+len(f.Closed) > 0 {
		w.lastEvent.Store(new(time.Now()))
		w.armed.Store(false)
		return false
	}
	if q.Lanes != nil && *q.Lanes != storeapi.AllLanes { // a ring would cost each relay a whole fetch
		w.armed.Store(false)
		return false
	}
	if q.Arm <= 0 || !w.wanted() {
		return false
	}
	w.armed.Store(true)
	select {
	case w.signal <- struct{}{}:
	default:
	}
	return true
}

// wanted reports whether watching is worth a connection. A Tail rings by itself.
func (w *waker) wanted() bool { return w.quiet() < watchFor && w.tailer.running.Load() == 0 }

// rationed reports whether watching might take the connection that delivery needs next.
func (w *waker) rationed(userLimit int64) bool { return userLimit > 0 && w.db.cfg.MaxConnections == 0 }

func (w *waker) quiet() time.Duration {
	if last := w.lastEvent.Load(); last != nil {
		return time.Since(*last)
	}
	return watchFor
}

// watch rings after commits. It returns nil when that is no longer wanted, or the store has left
// the server.
func (w *waker) watch(ctx context.Context, server *facts, ring func()) error {
	release, err := w.db.pool.Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	c, err := mysqlserver.Connector{Settings: connector{cfg: w.db.cfg}.settings, Tracker: w.db.tracker}.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close() //nolint:errcheck // it has only read
	commits := &commitWatch{conn: &conn{driver: c.(session)}, facts: *server}
	err = commits.conn.query(ctx, "SELECT "+identityOf(server.server)+", @@max_user_connections", func(v row) error {
		switch {
		case text(v[0]) != server.identity:
			return errElsewhere
		case w.rationed(integer(v[1])): // the limit was set after Open
			return errRationed
		}
		return nil
	})
	if err == nil { // The waits are no slow queries. A server that refuses the setting only logs them.
		_ = commits.conn.query(ctx, "SET SESSION long_query_time = 10")
	}
	for err == nil && w.wanted() && w.db.opened.Load() == server && c.(driver.Validator).IsValid() {
		if !w.armed.Load() {
			select {
			case <-w.signal:
			case <-time.After(busyFor):
				return nil // the relay is busy
			case <-ctx.Done():
				return ctx.Err()
			}
			continue
		}
		err = w.look(ctx, commits, ring)
	}
	return err
}

// look rings if anything has committed since the last ring, and then rests.
func (w *waker) look(ctx context.Context, commits *commitWatch, ring func()) error {
	committed, err := commits.committed(ctx)
	if err != nil {
		return err
	}
	if committed {
		ring()
	} else if !commits.server.MariaDB {
		return nil // the server has waited
	}
	// In steps, because the ring may bring an event, which shortens the rest.
	for began := time.Now(); time.Since(began) < restAfter(w.quiet()); {
		if !xtime.Sleep(ctx, min(restAfter(w.quiet())-time.Since(began), commitRest)) {
			return ctx.Err()
		}
	}
	return nil
}
