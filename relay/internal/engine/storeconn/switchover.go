package storeconn

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sighting"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

const leftHint = `unless the new server has copies, stop the old server's writers and run "postrider relay --once" with its own address`

// FollowTimeout allows for a few slow logins.
const FollowTimeout = 15 * time.Second

// keepFollowing calls f until ctx ends, and passes on its news. The first pause is cut short at
// random, so that the checks of many databases do not all log in at the same moment.
func keepFollowing(ctx context.Context, f driver.Follower, lease time.Duration, log *slog.Logger, tell func(driver.Switchover)) {
	for failures, pause := 0, lease/2-rand.N(lease/2+1); ; pause = lease / 2 {
		err := followOnce(ctx, f, FollowTimeout, log, tell)
		failures++
		if err == nil {
			failures = 0
		}
		if failures == 3 && ctx.Err() == nil { // other work reports a short outage
			log.Warn("switchover check fails", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
		}
		if !xtime.Sleep(ctx, pause) {
			return
		}
	}
}

func followOnce(ctx context.Context, f driver.Follower, timeout time.Duration, log *slog.Logger, tell func(driver.Switchover)) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := f.Follow(ctx)
	if s.Moved {
		log.Warn("the URL leads to another server", "was", s.From, "is", s.To)
	}
	if s != (driver.Switchover{}) {
		tell(s)
	}
	switch {
	case s.Left > 0:
		log.Error("events left on the old server", "server", s.From, "events", s.Left, errclass.HintAttr(leftHint))
	case s.Left < 0:
		log.Warn("events may be left on the old server: it cannot be asked", "server", s.From, errclass.HintAttr(leftHint))
	case s.From != "" && !s.Moved:
		log.Info("no events left on the old server", "server", s.From)
	}
	return err
}

// background runs work until stop is called, which waits for it.
func background(ctx context.Context, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		work(ctx)
	}()
	return func() { cancel(); <-done }
}

// FollowBroker follows a broker's server until stop is called. It outlasts ctx, because the last
// check must come after the last publish. lastCheck is the time for that check.
func FollowBroker(ctx context.Context, f driver.Follower, log *slog.Logger, lease, lastCheck time.Duration) (stop func()) {
	return background(context.WithoutCancel(ctx), func(ctx context.Context) {
		keepFollowing(ctx, f, lease, log, func(driver.Switchover) {})
		if err := followOnce(context.WithoutCancel(ctx), f, lastCheck, log, func(driver.Switchover) {}); err != nil {
			log.Warn("last switchover check failed", "error", errclass.SafeError(err),
				errclass.HintAttr(`if the destination has just moved, send the last minutes again with "postrider replay"`))
		}
	})
}

// Follower tells the loop that its store has moved. A fetch cannot always tell, because a
// clone of a server has the same identity.
type Follower struct {
	*env.Env
	connection *Connection
	store      driver.Follower // nil if the store is none
	sightings  *sighting.Board // of the whole relay
	lease      time.Duration

	moved   atomic.Bool
	noticed time.Time // when a fetch last came from another server
}

// NewFollower returns the follower for one run.
func NewFollower(c *Connection, store driver.Follower, sightings *sighting.Board, lease time.Duration) *Follower {
	return &Follower{Env: c.Env, connection: c, store: store, sightings: sightings, lease: lease}
}

// Start follows the store until stop is called. A Drain stays with the server that it has opened.
func (f *Follower) Start(ctx context.Context) (stop func()) {
	if f.store == nil || f.Loop.IsDrain() {
		return func() {}
	}
	// A shared answer may be this old, and the wait for the next as long. With half a lease between
	// two checks, a move is still noticed within a lease.
	ctx = sighting.With(ctx, f.sightings, f.lease/5)
	return background(ctx, func(ctx context.Context) {
		keepFollowing(ctx, f.store, f.lease, f.Log, f.note)
	})
}

// note runs outside the loop.
func (f *Follower) note(s driver.Switchover) {
	if s.Left >= 0 {
		f.Metrics.OnOldServer.Store(s.Left)
	}
	if s.Moved {
		f.moved.Store(true)
		f.Loop.Nudge()
	}
}

// NoteFetchNoticed is told that a fetch has come from another server.
func (f *Follower) NoteFetchNoticed() { f.noticed = time.Now() }

// TakeMove reports a move once, unless a fetch has already told of it.
func (f *Follower) TakeMove() bool {
	return !f.connection.Reopening() && f.moved.Swap(false) && time.Since(f.noticed) > f.lease
}
