// Package eventloop schedules the work of one database.
//
// All state of the engine's components belongs to the loop's goroutine, so nothing is locked. Work
// that takes time runs in another goroutine and returns a closure, which the loop then runs. A
// component has no timer of its own: in each step, it says when it needs the next.
package eventloop

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/text/instant"
)

// Loop owns the work in flight, the time of the next step, and whether the run is ending.
type Loop struct {
	withLimits func(context.Context) context.Context
	commands   chan func()   // from other goroutines
	nudged     chan struct{} // another goroutine asks for a step
	serving    atomic.Bool   // the loop takes commands; it does not with competing claims

	drain   bool
	started time.Time
	fatal   error

	done      chan func()
	workers   *workers
	running   int
	abandoned chan struct{} // closed when results are no longer awaited
	wakeAt    time.Time     // the latest time for the next step
	timer     *time.Timer
	epoch     uint64
	timeouts  Timeouts

	// The end of Run's context cancels neither of these contexts, so that what was sent is
	// also settled.
	publishCtx, queryCtx           context.Context //nolint:containedctx // the parents of all work in flight
	cancelPublishes, cancelQueries context.CancelFunc
	stopping                       bool
	stopBy                         time.Time

	activeCtx context.Context //nolint:containedctx // it lasts for a run
	endActive context.CancelFunc
}

// New returns a loop that can be run many times. withLimits prepares the context of each statement.
func New(withLimits func(context.Context) context.Context) *Loop {
	return &Loop{withLimits: withLimits, commands: make(chan func()), nudged: make(chan struct{}, 1)}
}

// IsDrain reports whether the run is a Drain, which ends when nothing more can be sent.
func (l *Loop) IsDrain() bool { return l.drain }

// Started returns when the run began.
func (l *Loop) Started() time.Time { return l.started }

// Running is the number of pieces of work in flight.
func (l *Loop) Running() int { return l.running }

// Timeouts returns the time limits of the run's statements.
func (l *Loop) Timeouts() *Timeouts { return &l.timeouts }

// PublishContext ends when a stop cancels the batches in flight.
func (l *Loop) PublishContext() context.Context { return l.publishCtx }

// ActiveContext ends when the loop begins to stop.
func (l *Loop) ActiveContext() context.Context { return l.activeCtx }

// Begin prepares a run. The caller must call end when the run is over.
func (l *Loop) Begin(ctx context.Context, drain bool) (end func()) {
	l.drain, l.started, l.fatal = drain, time.Now(), nil
	l.stopping, l.stopBy, l.timeouts = false, time.Time{}, Timeouts{}
	l.done, l.abandoned, l.running = make(chan func(), 64), make(chan struct{}), 0
	l.publishCtx, l.cancelPublishes = context.WithCancel(context.WithoutCancel(ctx))
	l.publishCtx = brokerapi.WithCall(l.publishCtx, brokerapi.Call{Run: ctx})
	l.activeCtx, l.endActive = context.WithCancel(l.publishCtx)
	l.queryCtx, l.cancelQueries = context.WithCancel(context.WithoutCancel(ctx))
	l.workers = newWorkers(l.done, l.abandoned, l.queryCtx.Done())
	return func() { l.cancelQueries(); l.cancelPublishes() }
}

// ExpectSilence shortens the time of statements, because a connection can go silent. A Drain
// ends at its first error, so its statements keep their full time.
func (l *Loop) ExpectSilence(lease time.Duration) {
	if !l.drain {
		l.timeouts = Timeouts{short: silence.Within(lease)}
	}
}

// Spawn runs work in another goroutine. The loop runs the closure that work returns.
func (l *Loop) Spawn(work func() (then func())) {
	l.running++
	select {
	case l.workers.next <- work:
	default:
		go l.workers.run(work)
	}
}

// Statement is Spawn for work on the database, with a timeout.
func (l *Loop) Statement(timeout time.Duration, work func(context.Context) (then func())) {
	parent := l.withLimits(l.queryCtx)
	l.Spawn(func() func() {
		ctx, cancel := context.WithTimeout(silence.WithServer(parent, timeout), timeout)
		defer cancel()
		return work(ctx)
	})
}

// Query is a statement on the outbox, which gets at most the time longest ([Timeouts]). Its
// result is dropped if Reset is called in the meantime.
func (l *Loop) Query(longest time.Duration, work func(context.Context) (then func())) {
	epoch, began := l.epoch, time.Now()
	l.Statement(l.timeouts.Limit(longest, began), func(ctx context.Context) func() {
		then := work(ctx)
		took := time.Since(began)
		return func() {
			l.timeouts.Returned(began, took)
			if l.epoch == epoch {
				then()
			}
		}
	})
}

// Reset makes the results of the queries in flight stale.
func (l *Loop) Reset() { l.epoch++ }

// Epoch rises with each Reset.
func (l *Loop) Epoch() uint64 { return l.epoch }

func (l *Loop) finish(then func()) {
	l.running--
	then()
}

// FinishReturned handles the results that are waiting, so that one step follows many results.
func (l *Loop) FinishReturned() {
	for range cap(l.done) {
		select {
		case then := <-l.done:
			l.finish(then)
		default:
			return
		}
	}
}

// BeginStep returns the time of a new step. The components then ask for the next step with WakeBy.
func (l *Loop) BeginStep() time.Time {
	now := time.Now()
	l.wakeAt = now.Add(time.Hour)
	return now
}

// WakeBy makes the next step happen no later than t.
func (l *Loop) WakeBy(t time.Time) { l.wakeAt = instant.Earlier(l.wakeAt, t) }

// Reached reports whether t has come. If it has not, the loop wakes at t.
func (l *Loop) Reached(t, now time.Time) bool {
	if now.Before(t) {
		l.WakeBy(t)
		return false
	}
	return true
}

// TakeCommands lets other goroutines reach the loop through Wait, until end is called.
func (l *Loop) TakeCommands() (end func()) {
	l.timer = time.NewTimer(0)
	l.serving.Store(true)
	return func() {
		l.serving.Store(false)
		l.timer.Stop()
	}
}

// Serving reports whether the loop takes commands. Any goroutine may call it.
func (l *Loop) Serving() bool { return l.serving.Load() }

// Wait waits for the next step, and handles the results or the command that cause it. It reports
// whether one of the two channels has ended the wait.
func (l *Loop) Wait(notifications, stop <-chan struct{}) (notified, stopped bool) {
	l.timer.Reset(max(0, time.Until(l.wakeAt)))
	select {
	case then := <-l.done:
		l.finish(then)
		l.FinishReturned()
	case command := <-l.commands:
		command()
	case <-l.nudged:
	case <-l.timer.C:
	case <-notifications:
		return true, false
	case <-stop:
		return false, true
	}
	return false, false
}

// Await is Wait for a loop that takes no commands. It waits for one result, for the time of the next step, or for cancel.
func (l *Loop) Await(cancel <-chan struct{}) {
	select {
	case then := <-l.done:
		l.finish(then)
	case <-time.After(time.Until(l.wakeAt)):
	case <-l.nudged:
	case <-cancel:
	}
}

// Nudge asks for a step from another goroutine, and does not wait for it.
func (l *Loop) Nudge() {
	select {
	case l.nudged <- struct{}{}:
	default:
	}
}

// Send hands do to the loop from another goroutine. It reports false if ctx ended first.
func (l *Loop) Send(ctx context.Context, do func()) bool {
	select {
	case l.commands <- do:
		return true
	case <-ctx.Done():
		return false
	}
}

// Post is Send for work that is pointless once ctx has ended.
func (l *Loop) Post(ctx context.Context, do func()) {
	l.Send(ctx, func() {
		if ctx.Err() == nil {
			do()
		}
	})
}

// Call runs do in the loop and waits for it. It gives up after a second, and at once if
// the loop takes no commands.
func (l *Loop) Call(ctx context.Context, do func()) {
	if !l.serving.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	done := make(chan struct{})
	if l.Send(ctx, func() { do(); close(done) }) {
		<-done
	}
}

// Fail ends a Drain that cannot continue.
func (l *Loop) Fail(err error) { l.fatal = cmp.Or(l.fatal, err) }

// Err returns the first error that was given to Fail.
func (l *Loop) Err() error { return l.fatal }
