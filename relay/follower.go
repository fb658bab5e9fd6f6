package relay

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/conn/sighting"
)

// Follower is implemented by a [Store] or a [Broker] that notices a switchover: its address
// leads to another server, while the old one stays up and keeps its connections.
type Follower interface {
	// Follow asks where a new connection leads, and leaves other servers. The relay calls it twice
	// per lease, beside other methods, and for a broker once more after its last Publish. The
	// result counts even with an error.
	//
	// A broker may keep the events that it has accepted, and send them again to the new server.
	// For a [Locator], the relay does that.
	Follow(ctx context.Context) (Switchover, error)
}

// Switchover is what a [Follower] has learned since its last call. The zero value is no news.
type Switchover struct {
	// From and To describe the old and the new server, for people.
	From, To string
	// Moved says that the move itself is new. Otherwise only Left has changed.
	Moved bool
	// Left counts the undelivered events in the old server's outbox. It is a lower bound, or -1
	// if that server cannot be asked.
	Left int64
}

const leftHint = `unless the new server has copies, stop the old server's writers and run "postrider relay --once" with its own address`

// followTimeout allows for a few slow logins.
const followTimeout = 15 * time.Second

// keepFollowing calls f until ctx ends, and passes on its news. The first pause is cut short at
// random, so that the checks of many databases do not all log in at the same moment.
func keepFollowing(ctx context.Context, f Follower, lease time.Duration, log *slog.Logger, tell func(Switchover)) {
	for failures, pause := 0, lease/2-rand.N(lease/2+1); ; pause = lease / 2 {
		err := followOnce(ctx, f, followTimeout, log, tell)
		if failures++; err == nil {
			failures = 0
		}
		if failures == 3 && ctx.Err() == nil { // other work reports a short outage
			log.Warn("switchover check fails", "error", safeError(err), hintAttr(HintOf(err)))
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

func followOnce(ctx context.Context, f Follower, timeout time.Duration, log *slog.Logger, tell func(Switchover)) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := f.Follow(ctx)
	if s.Moved {
		log.Warn("the URL leads to another server", "was", s.From, "is", s.To)
	}
	if s != (Switchover{}) {
		tell(s)
	}
	switch {
	case s.Left > 0:
		log.Error("events left on the old server", "server", s.From, "events", s.Left, hintAttr(leftHint))
	case s.Left < 0:
		log.Warn("events may be left on the old server: it cannot be asked", "server", s.From, hintAttr(leftHint))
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

// followBroker follows a broker's server until stop is called. It outlasts ctx, because the last
// check must come after the last publish.
func followBroker(ctx context.Context, cfg *Config, name string, f Follower) (stop func()) {
	log := cfg.Logger.With("broker", name)
	return background(context.WithoutCancel(ctx), func(ctx context.Context) {
		keepFollowing(ctx, f, cfg.Lease, log, func(Switchover) {})
		if err := followOnce(context.WithoutCancel(ctx), f, min(cfg.PublishTimeout, cfg.DrainTimeout), log, func(Switchover) {}); err != nil {
			log.Warn("last switchover check failed", "error", safeError(err),
				hintAttr(`if the destination has just moved, send the last minutes again with "postrider replay"`))
		}
	})
}

// storeFollower tells the loop that its store has moved. A fetch cannot always tell, because a
// clone of a server has the same identity.
type storeFollower struct {
	*env
	connection *connection
	sightings  *sighting.Board // of the whole relay
	moved      atomic.Bool
	noticed    time.Time // when a fetch last came from another server
}

// start follows the store until stop is called. A Drain stays with the server that it has opened.
func (f *storeFollower) start(ctx context.Context) (stop func()) {
	store, ok := f.db.Store.(Follower)
	if !ok || f.loop.once {
		return func() {}
	}
	// A shared answer may be this old, and the wait for the next as long. With half a lease between
	// two checks, a move is still noticed within a lease.
	ctx = sighting.With(ctx, f.sightings, f.cfg.Lease/5)
	return background(ctx, func(ctx context.Context) {
		keepFollowing(ctx, store, f.cfg.Lease, f.log, f.note)
	})
}

// note runs outside the loop.
func (f *storeFollower) note(s Switchover) {
	if s.Left >= 0 {
		f.health.onOldServer.Store(s.Left)
	}
	if s.Moved {
		f.moved.Store(true)
		f.loop.nudge()
	}
}

func (f *storeFollower) noteFetchNoticed() { f.noticed = time.Now() }

// takeMove reports a move once, unless a fetch has already told of it.
func (f *storeFollower) takeMove() bool {
	return !f.connection.reopening && f.moved.Swap(false) && time.Since(f.noticed) > f.cfg.Lease
}
