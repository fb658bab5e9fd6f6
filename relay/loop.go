package relay

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/instant"
	"github.com/postrider/postrider/internal/sql/silence"
)

// loop owns the scheduling of one pump: the work in flight, the time of the next step,
// and whether the run is ending.
//
// All state of the pump's components belongs to the loop's goroutine, so nothing is
// locked. Work that takes time runs in a goroutine of its own and returns a closure,
// which the loop then runs.
type loop struct {
	once    bool // the run is a Drain
	started time.Time
	fatal   error

	done      chan func()
	workers   *workers
	running   int
	abandoned chan struct{} // closed when results are no longer awaited
	wakeAt    time.Time     // the latest time for the next step
	// resetEpoch rises when the buffer is dropped. It makes older results stale.
	resetEpoch uint64
	timeouts   timeouts
	share      *share

	commands chan func()   // from other goroutines
	nudged   chan struct{} // another goroutine asks for a step
	serving  atomic.Bool   // the loop takes commands; it does not with competing claims

	// The end of Run's context cancels neither of these contexts, so that what was sent is
	// also settled.
	publishCtx, queryCtx           context.Context //nolint:containedctx // the parents of all work in flight
	cancelPublishes, cancelQueries context.CancelFunc
	stopping                       bool      // no new work starts
	stopBy                         time.Time // when batches in flight are cancelled

	// activeCtx tells work in flight that the loop is stopping.
	activeCtx context.Context //nolint:containedctx // it lasts for a run
	endActive context.CancelFunc
}

// begin prepares a run. The caller must call end when the run is over.
func (l *loop) begin(ctx context.Context, once bool) (end func()) {
	l.once, l.started, l.fatal = once, time.Now(), nil
	l.stopping, l.stopBy, l.timeouts = false, time.Time{}, timeouts{}
	l.done, l.abandoned, l.running = make(chan func(), 64), make(chan struct{}), 0
	l.publishCtx, l.cancelPublishes = context.WithCancel(context.WithoutCancel(ctx))
	l.publishCtx = context.WithValue(l.publishCtx, runKey{}, ctx)
	l.activeCtx, l.endActive = context.WithCancel(l.publishCtx)
	l.queryCtx, l.cancelQueries = context.WithCancel(context.WithoutCancel(ctx))
	l.workers = newWorkers(l.done, l.abandoned, l.queryCtx.Done())
	return func() { l.cancelQueries(); l.cancelPublishes() }
}

// expectSilence shortens the time of statements, because a connection can go silent. A Drain
// ends at its first error, so its statements keep their full time.
func (l *loop) expectSilence(lease time.Duration) {
	if !l.once {
		l.timeouts = timeouts{short: silence.Within(lease)}
	}
}

// spawn runs work in another goroutine. The loop runs the closure that work returns.
func (l *loop) spawn(work func() (then func())) {
	l.running++
	select {
	case l.workers.next <- work:
	default:
		go l.workers.run(work)
	}
}

// statement is spawn for work on the database, with a timeout.
func (l *loop) statement(timeout time.Duration, work func(context.Context) (then func())) {
	parent := l.share.limit(l.queryCtx)
	l.spawn(func() func() {
		ctx, cancel := context.WithTimeout(silence.WithServer(parent, timeout), timeout)
		defer cancel()
		return work(ctx)
	})
}

// query is a statement on the outbox, which gets at most the time longest (timeouts.go). Its
// result is dropped if the pump is reset in the meantime.
func (l *loop) query(longest time.Duration, work func(context.Context) (then func())) {
	epoch, began := l.resetEpoch, time.Now()
	l.statement(l.timeouts.limit(longest, began), func(ctx context.Context) func() {
		then := work(ctx)
		took := time.Since(began)
		return func() {
			l.timeouts.returned(began, took)
			if l.resetEpoch == epoch {
				then()
			}
		}
	})
}

func (l *loop) reset() { l.resetEpoch++ }

func (l *loop) finish(then func()) {
	l.running--
	then()
}

// finishReturned handles the results that are waiting, so that one step follows many results.
func (l *loop) finishReturned() {
	for range cap(l.done) {
		select {
		case then := <-l.done:
			l.finish(then)
		default:
			return
		}
	}
}

// beginStep returns the time of a new step. The components then ask for the next step with wakeBy.
func (l *loop) beginStep() time.Time {
	now := time.Now()
	l.wakeAt = now.Add(time.Hour)
	return now
}

// wakeBy makes the next step happen no later than t.
func (l *loop) wakeBy(t time.Time) { l.wakeAt = earliest(l.wakeAt, t) }

// reached reports whether t has come. If it has not, the loop wakes at t.
func (l *loop) reached(t, now time.Time) bool {
	if now.Before(t) {
		l.wakeBy(t)
		return false
	}
	return true
}

// await waits for one result, for the time of the next step, or for cancel.
func (l *loop) await(cancel <-chan struct{}) {
	select {
	case then := <-l.done:
		l.finish(then)
	case <-time.After(time.Until(l.wakeAt)):
	case <-l.nudged:
	case <-cancel:
	}
}

// nudge asks for a step from another goroutine, and does not wait for it.
func (l *loop) nudge() {
	select {
	case l.nudged <- struct{}{}:
	default:
	}
}

// send hands do to the loop from another goroutine. It reports false if ctx ended first.
func (l *loop) send(ctx context.Context, do func()) bool {
	select {
	case l.commands <- do:
		return true
	case <-ctx.Done():
		return false
	}
}

// call runs do in the loop and waits for it. It gives up after a second, and at once if
// the loop takes no commands.
func (l *loop) call(ctx context.Context, do func()) {
	if !l.serving.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	done := make(chan struct{})
	if l.send(ctx, func() { do(); close(done) }) {
		<-done
	}
}

// fail ends a Drain that cannot continue.
func (l *loop) fail(err error) {
	if l.fatal == nil {
		l.fatal = err
	}
}

// sleep waits for d. It reports false if ctx ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 { // in a synctest bubble, many expired timers at once can crash the race detector
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func earliest(a, b time.Time) time.Time { return instant.Earlier(a, b) }

func latest(a, b time.Time) time.Time { return instant.Later(a, b) }
