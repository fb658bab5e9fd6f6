package fetch

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Tailer starts and ends the tailing of the database's log, and owns the reason why the
// relay polls instead.
//
//	polling ── read: tail, all lanes, no backlog ──► starting ──► tailing
//	   ▲                                                │            │
//	   └──── an error (tried again), read: poll, a lane lost ◄───────┘
//
// Polling continues until the stream is there, and resumes when it is gone. The start waits
// for the end of a backlog, because the server would decode its settles for nothing.
//
// A relay with read: tail says so in its renewals, with the reason if it polls. If all
// relays say so, one gets all lanes and the others stand by. Relays that differ in this setting
// may share the lanes, and then poll.
//
// [ReadAuto] does not ask for all lanes. Such a relay tails while it has them anyway, as it
// does while one relay is enough. Polling beside other relays is then no fallback.
type Tailer struct {
	*env.Env
	Wanted     *ReadMode
	Membership *membership.Membership
	Doorbell   *poll.Doorbell
	Stream     *StreamPacer

	cancel   context.CancelCauseFunc // of the running Tail
	Up       bool                    // that Tail has started
	caughtUp bool                    // the last fetch was not full
	obstacle error
	retryAt  time.Time
	Retries  backoff.Backoff
}

// ReadMode is the current value of [Database].Read, which SetRead changes. It is [ReadAuto]
// only if that tails.
type ReadMode struct{ value atomic.Value }

// Set reports whether the mode has changed.
func (m *ReadMode) Set(d spec.Database, read string) (changed bool) {
	if _, tails := d.Store.(driver.DefaultTailer); read == spec.ReadAuto && (!tails || d.Claim == spec.ClaimCompeting) {
		read = spec.ReadPoll
	}
	return m.value.Swap(read) != read
}

func (m *ReadMode) Tails() bool { return m.Optional() || m.value.Load() == spec.ReadTail }

func (m *ReadMode) Optional() bool { return m.value.Load() == spec.ReadAuto }

const (
	// streamShare is the part of the memory budget that a stream may fill on top of it.
	streamShare = 8
	// RetrySweeps is the longest wait for another try, in sweep intervals.
	RetrySweeps = 5
)

func (t *Tailer) Step(now time.Time) {
	switch {
	case !t.enabled() || t.Loop.Stopping || !t.Membership.Serves() || t.Membership.LanesToFetch() != nil:
		t.end(context.Canceled)
		t.obstacle, t.caughtUp = nil, false
	case t.cancel == nil && t.caughtUp && t.Loop.Reached(t.retryAt, now):
		t.start()
	}
}

func (t *Tailer) enabled() bool { return t.Wanted.Tails() && !t.Loop.Once }

// fetched is told whether a fetch left rows behind.
func (t *Tailer) fetched(more bool) { t.caughtUp = !more }

func (t *Tailer) start() {
	ctx, cancel := context.WithCancelCause(t.Share.Limit(t.Loop.PublishCtx))
	t.cancel = cancel
	inLoop := func(do func()) {
		t.Loop.Send(ctx, func() {
			if ctx.Err() == nil {
				do()
			}
		})
	}
	tail := driver.Tail{
		Bytes: t.Share.Budget / streamShare, Timeout: t.Cfg.Lease, Ring: t.Doorbell.Ring,
		Waiting: func(why error) { inLoop(func() { t.noteObstacle(why) }) },
		Started: func(s driver.Stream) { inLoop(func() { t.started(s) }) },
	}
	t.Loop.Spawn(func() func() {
		err := t.DB.Store.(driver.Tailer).Tail(ctx, tail)
		return func() {
			t.end(err)
			t.cancel = nil
			if why := context.Cause(ctx); !errors.Is(why, context.Canceled) {
				t.noteObstacle(why)
			}
			t.retryAt = time.Now().Add(t.Retries.Next())
		}
	})
}

func (t *Tailer) started(s driver.Stream) {
	t.Up, t.obstacle = true, nil
	t.Stream.Attach(s)
	t.Retries.Reset()
	t.Metrics.TailStarts.Add(1)
	t.Log.Info("tailing", "read", t.State())
	t.Membership.RenewSoon()
}

// end returns to polling.
func (t *Tailer) end(why error) {
	if t.cancel != nil {
		t.cancel(why)
	}
	if t.Up {
		t.Up = false
		t.Stream.Attach(nil)
	}
}

func (t *Tailer) noteObstacle(err error) {
	if t.obstacle == nil || errclass.TroubleOf(t.obstacle) != errclass.TroubleOf(err) { // the texts differ in ports and pids
		if !t.expected(err) {
			t.Log.Warn("not tailing: polling", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
		}
		t.Membership.RenewSoon()
	}
	t.obstacle = err
}

// What the relay itself has in the way of tailing.
var (
	errSharing     = errors.New("relays share the lanes")
	errSharedLanes = errclass.Trouble(errclass.Hint(errors.New("other relays own lanes"), "give all relays read: tail"), "shared lanes")
	errBacklog     = errclass.Trouble(errors.New("a backlog is read first"), "backlog")
	errStarting    = errclass.Trouble(errors.New("the tail is starting"), "starting")
)

// fallback returns why a relay that should tail is polling, or nil.
func (t *Tailer) fallback() error {
	switch {
	case !t.enabled() || t.Up || !t.Membership.Serves():
		return nil
	case t.Membership.LanesToFetch() != nil && t.Wanted.Optional():
		return errSharing
	case t.Membership.LanesToFetch() != nil:
		return errSharedLanes
	case t.obstacle != nil:
		return t.obstacle
	case !t.caughtUp:
		return errBacklog
	}
	return errStarting
}

// expected reports whether polling for this reason is what the configuration asks for.
func (t *Tailer) expected(why error) bool {
	return errors.Is(why, errSharing) || t.Wanted.Optional() && errors.Is(why, ability.ErrPollingOnly)
}

// State is [DatabaseStatus].Read.
func (t *Tailer) State() string {
	switch why := t.fallback(); {
	case errclass.HintOf(why) != "":
		return "poll: " + errclass.SafeError(why) + " (hint: " + errclass.HintOf(why) + ")"
	case why != nil:
		return "poll: " + errclass.SafeError(why)
	case !t.enabled():
		return spec.ReadPoll
	case t.Stream.source != nil:
		return spec.ReadTail
	case t.Up:
		return "tail: wake-up only"
	}
	return "tail: standing by"
}

func (t *Tailer) Describe(d *spec.DatabaseStatus) {
	d.Read, d.Tailing, d.Wakeup = t.State(), t.Up, t.Doorbell.State()
	if t.Up {
		d.Wakeup = "log"
	}
	if why := t.fallback(); why != nil && !t.expected(why) {
		d.TailFallback = errclass.TroubleOf(why)
	}
}
