package switchover

import (
	"context"
	"time"
)

// Pool is the connection pool of a store.
type Pool interface {
	// Reserve makes room for a probe, until release is called.
	Reserve(context.Context) (release func(), err error)
	// ResetAll gives up the pool's connections, and passes them to [Tracker.Offer].
	ResetAll()
}

// recallTimeout bounds the wait for a connection that is in use when its server is left.
const recallTimeout = time.Second

// Pooled returns a tracker that keeps no probe open. Its witness is a connection that the pool
// has given up: at the move, or earlier because the old server refused it. The owner calls Check
// and Close.
func Pooled(dial func(context.Context) (Probe, error), pool Pool) *Tracker {
	t := New(dial)
	t.pool, t.offered = pool, make(chan struct{}, 1)
	return t
}

// Wants reports whether [Tracker.Offer] would keep a connection to the server with this ID.
func (t *Tracker) Wants(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wants(id)
}

func (t *Tracker) wants(id string) bool {
	return !t.closed && t.spare == nil && id != "" && id == t.wanted
}

// Offer reports whether the tracker keeps a connection to the server with this ID. It closes the
// connection at the next check that finds no move. The connection must hold no lock.
func (t *Tracker) Offer(id string, conn Probe) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.wants(id) {
		return false
	}
	t.spare = conn
	select {
	case t.offered <- struct{}{}:
	default:
	}
	return true
}

// want names the server to which a connection is welcome. It returns the one that was offered
// before, if that leads to this server and keep is set, and otherwise closes it.
func (t *Tracker) want(id string, keep bool) Probe {
	t.mu.Lock()
	spare, same := t.spare, t.wanted == id
	t.spare, t.wanted = nil, id
	select {
	case <-t.offered:
	default:
	}
	t.mu.Unlock()
	if spare != nil && (!keep || !same) {
		spare.Close()
		return nil
	}
	return spare
}

// recall returns a connection of the pool to the server that is being left, or nil.
func (t *Tracker) recall(ctx context.Context, id string, connected bool) Probe {
	if spare := t.want(id, true); spare != nil || !connected {
		return spare
	}
	t.pool.ResetAll()
	select {
	case <-t.offered:
	case <-time.After(recallTimeout):
	case <-ctx.Done():
	}
	return t.want(id, true)
}
