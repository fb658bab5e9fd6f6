package eventloop

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/callctx"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Loop owns the scheduling of one pump: the work in flight, the time of the next step,
// and whether the run is ending.
//
// All state of the pump's components belongs to the loop's goroutine, so nothing is
// locked. Work that takes time runs in a goroutine of its own and returns a closure,
// which the loop then runs.
type Loop struct {
	Once    bool // the run is a Drain
	Started time.Time
	Fatal   error

	Done      chan func()
	workers   *workers
	Running   int
	abandoned chan struct{} // closed when results are no longer awaited
	WakeAt    time.Time     // the latest time for the next step
	// ResetEpoch rises when the buffer is dropped. It makes older results stale.
	ResetEpoch uint64
	Timeouts   timeouts
	Share      *routing.Share

	Commands chan func()   // from other goroutines
	Nudged   chan struct{} // another goroutine asks for a step
	Serving  atomic.Bool   // the loop takes commands; it does not with competing claims

	// The end of Run's context cancels neither of these contexts, so that what was sent is
	// also settled.
	PublishCtx, queryCtx           context.Context //nolint:containedctx // the parents of all work in flight
	cancelPublishes, cancelQueries context.CancelFunc
	Stopping                       bool      // no new work starts
	StopBy                         time.Time // when batches in flight are cancelled

	// ActiveCtx tells work in flight that the loop is stopping.
	ActiveCtx context.Context //nolint:containedctx // it lasts for a run
	endActive context.CancelFunc
}

// Begin prepares a run. The caller must call end when the run is over.
func (l *Loop) Begin(ctx context.Context, once bool) (end func()) {
	l.Once, l.Started, l.Fatal = once, time.Now(), nil
	l.Stopping, l.StopBy, l.Timeouts = false, time.Time{}, timeouts{}
	l.Done, l.abandoned, l.Running = make(chan func(), 64), make(chan struct{}), 0
	l.PublishCtx, l.cancelPublishes = context.WithCancel(context.WithoutCancel(ctx))
	l.PublishCtx = context.WithValue(l.PublishCtx, callctx.RunKey{}, ctx)
	l.ActiveCtx, l.endActive = context.WithCancel(l.PublishCtx)
	l.queryCtx, l.cancelQueries = context.WithCancel(context.WithoutCancel(ctx))
	l.workers = newWorkers(l.Done, l.abandoned, l.queryCtx.Done())
	return func() { l.cancelQueries(); l.cancelPublishes() }
}

// ExpectSilence shortens the time of statements, because a connection can go silent. A Drain
// ends at its first error, so its statements keep their full time.
func (l *Loop) ExpectSilence(lease time.Duration) {
	if !l.Once {
		l.Timeouts = timeouts{short: silence.Within(lease)}
	}
}

// Spawn runs work in another goroutine. The loop runs the closure that work returns.
func (l *Loop) Spawn(work func() (then func())) {
	l.Running++
	select {
	case l.workers.next <- work:
	default:
		go l.workers.run(work)
	}
}

// Statement is spawn for work on the database, with a timeout.
func (l *Loop) Statement(timeout time.Duration, work func(context.Context) (then func())) {
	parent := l.Share.Limit(l.queryCtx)
	l.Spawn(func() func() {
		ctx, cancel := context.WithTimeout(silence.WithServer(parent, timeout), timeout)
		defer cancel()
		return work(ctx)
	})
}

// Query is a statement on the outbox, which gets at most the time longest (timeouts.go). Its
// result is dropped if the pump is reset in the meantime.
func (l *Loop) Query(longest time.Duration, work func(context.Context) (then func())) {
	epoch, began := l.ResetEpoch, time.Now()
	l.Statement(l.Timeouts.Limit(longest, began), func(ctx context.Context) func() {
		then := work(ctx)
		took := time.Since(began)
		return func() {
			l.Timeouts.Returned(began, took)
			if l.ResetEpoch == epoch {
				then()
			}
		}
	})
}

func (l *Loop) Reset() { l.ResetEpoch++ }

func (l *Loop) Finish(then func()) {
	l.Running--
	then()
}

// FinishReturned handles the results that are waiting, so that one step follows many results.
func (l *Loop) FinishReturned() {
	for range cap(l.Done) {
		select {
		case then := <-l.Done:
			l.Finish(then)
		default:
			return
		}
	}
}

// BeginStep returns the time of a new step. The components then ask for the next step with wakeBy.
func (l *Loop) BeginStep() time.Time {
	now := time.Now()
	l.WakeAt = now.Add(time.Hour)
	return now
}

// WakeBy makes the next step happen no later than t.
func (l *Loop) WakeBy(t time.Time) { l.WakeAt = backoff.Earliest(l.WakeAt, t) }

// Reached reports whether t has come. If it has not, the loop wakes at t.
func (l *Loop) Reached(t, now time.Time) bool {
	if now.Before(t) {
		l.WakeBy(t)
		return false
	}
	return true
}

// Await waits for one result, for the time of the next step, or for cancel.
func (l *Loop) Await(cancel <-chan struct{}) {
	select {
	case then := <-l.Done:
		l.Finish(then)
	case <-time.After(time.Until(l.WakeAt)):
	case <-l.Nudged:
	case <-cancel:
	}
}

// Nudge asks for a step from another goroutine, and does not wait for it.
func (l *Loop) Nudge() {
	select {
	case l.Nudged <- struct{}{}:
	default:
	}
}

// Send hands do to the loop from another goroutine. It reports false if ctx ended first.
func (l *Loop) Send(ctx context.Context, do func()) bool {
	select {
	case l.Commands <- do:
		return true
	case <-ctx.Done():
		return false
	}
}

// Call runs do in the loop and waits for it. It gives up after a second, and at once if
// the loop takes no commands.
func (l *Loop) Call(ctx context.Context, do func()) {
	if !l.Serving.Load() {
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
func (l *Loop) Fail(err error) {
	if l.Fatal == nil {
		l.Fatal = err
	}
}

// # Stopping
//
//	stop ──► drain: batches return, outcomes are settled ──► shutDown ──► leave
//	              at most DrainTimeout                    at most a second
//
// The end of Run's context cancels no batch, or each deployment would cause duplicates.
// Batches are cancelled when the drain time is over. The outcomes that they still report
// are settled within a grace period. Work that has not returned by then is abandoned, so a
// stop is never worse than a crash and never much longer than configured.
//
// Statements that are no longer needed, such as a fetch or a renewal, may finish too. They
// are short, and a cancelled one sends a cancel request to the server. PgBouncer 1.18
// crashes, with all its clients, if the sender of a cancel request exits before the request
// is passed on.

// GracePeriod is how long after the drain an outcome may take to be settled.
const GracePeriod = 500 * time.Millisecond

// Stop begins the drain.
func (l *Loop) Stop(drain time.Duration) {
	l.Stopping, l.StopBy = true, time.Now().Add(drain)
	l.endActive()
}

// ShutDown cancels the batches in flight and waits for all work. During the grace period it
// calls settle, which reports whether all outcomes have committed. It returns false if it
// abandoned work.
func (l *Loop) ShutDown(settle func(now time.Time) bool) bool {
	l.Stopping = true
	l.cancelPublishes()
	grace, cancel := context.WithTimeout(context.Background(), GracePeriod)
	defer cancel()
	for grace.Err() == nil {
		if settle(l.BeginStep()) && l.Running == 0 {
			return true
		}
		l.Await(grace.Done())
	}
	l.cancelQueries()
	last, cancel := context.WithTimeout(context.Background(), GracePeriod/2)
	defer cancel()
	for l.Running > 0 && last.Err() == nil {
		l.BeginStep()
		l.Await(last.Done())
	}
	close(l.abandoned)
	return l.Running == 0
}

const FetchTimeout = 30 * time.Second
