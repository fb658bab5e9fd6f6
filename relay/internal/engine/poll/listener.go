package poll

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// Listener owns the connection for wake-up notifications, and their arming.
//
// A notification costs the writer time, so a [storeapi.Waker] sends one only while it is armed. An
// empty fetch arms it, and the pump then sleeps until a notification, the poll interval or
// the next due row. During the sleep the listener extends the arming. The arming of a killed
// relay expires by itself.
//
// The connection exists only while it is of use: not on a standby, and not beside the log.
type Listener struct {
	*env.Env
	waker    storeapi.Waker // nil if the store is none
	schedule *cadence.Schedule
	signal   chan struct{}

	listening bool
	err       error // why the last connection ended
	declined  bool  // the store was not armed by the last empty fetch that asked for it
	armedAt   time.Time

	connect    func() (disconnect func()) // nil unless the store has notifications
	disconnect func()                     // nil while no connection is wanted
}

const (
	extendEvery = 500 * time.Millisecond
	// proofTime is how long a listener that has failed before must last, unless it rings.
	proofTime = 3 * time.Second
)

// Ring signals the loop. Any goroutine may call it.
func (l *Listener) Ring() {
	select {
	case l.signal <- struct{}{}:
	default: // a signal is already waiting
	}
}

// Signal is the channel on which the loop waits for Ring. It must then call Notified.
func (l *Listener) Signal() <-chan struct{} { return l.signal }

// Notified is told that the loop has received a signal.
func (l *Listener) Notified() {
	l.Metrics.Wakeups.Add(1)
	l.schedule.Notify()
}

// Listen lets Keep open connections until ctx ends. It closes the returned channel when they
// are closed.
func (l *Listener) Listen(ctx context.Context) <-chan struct{} {
	turn, stopped := make(chan struct{}, 1), make(chan struct{})
	context.AfterFunc(ctx, func() { turn <- struct{}{}; close(stopped) })
	if l.waker != nil && !l.Loop.IsDrain() {
		l.connect = func() func() {
			ctx, cancel := context.WithCancel(ctx)
			go func() {
				select {
				case turn <- struct{}{}: // the previous connection is closed
					l.stayConnected(ctx)
					<-turn
				case <-ctx.Done():
				}
			}()
			return cancel
		}
	}
	return stopped
}

// Keep opens or closes the connection.
func (l *Listener) Keep(wanted bool) {
	switch {
	case wanted && l.disconnect == nil && l.connect != nil:
		l.disconnect, l.listening = l.connect(), l.err == nil
	case !wanted && l.disconnect != nil:
		l.disconnect()
		l.disconnect, l.listening = nil, false
		l.schedule.Wake()
	}
}

// stayConnected runs outside the loop. After a failure it trusts a new connection only once that
// has proved itself, or each attempt would make the writers notify for nothing.
func (l *Listener) stayConnected(ctx context.Context) {
	for retry := (backoff.Backoff{Base: 500 * time.Millisecond, Cap: 30 * time.Second}); ctx.Err() == nil; {
		attempt, end := context.WithCancel(ctx)
		proved := sync.OnceFunc(func() { go l.Loop.Post(attempt, func() { l.listening = true }) })
		began, proof := time.Now(), time.AfterFunc(proofTime, proved)
		err := l.waker.Listen(attempt, func() { proved(); l.Ring() })
		proof.Stop()
		end()
		l.Loop.Post(ctx, func() { l.disconnected(err) })
		if time.Since(began) > time.Minute {
			retry.Reset()
		}
		xtime.Sleep(ctx, retry.Next())
	}
}

func (l *Listener) disconnected(err error) {
	if l.err == nil && err != nil && !errors.Is(err, storeapi.ErrPollingOnly) {
		l.Log.Warn("no wake-up: polling", "error", err, errclass.HintAttr(errclass.HintOf(err)))
	}
	l.listening, l.err = false, err
	l.schedule.ListenerLost(time.Now())
}

// fetched records whether the store lets itself be armed. MySQL does not while the outbox is idle.
func (l *Listener) fetched(r cadence.Result, now time.Time) {
	askedToArm := r.Query.Arm > 0 && !r.Query.Disarm
	if askedToArm && len(r.Reply.Rows)+len(r.Reply.Closed) == 0 {
		l.declined = !r.Reply.Armed
	}
	if r.Reply.Armed && r.Taken == 0 && !r.Dropped {
		l.armedAt = now
	}
}

// KeepArmed keeps notifications switched on during a long sleep. If that fails, polling resumes.
func (l *Listener) KeepArmed(now time.Time) {
	if !l.schedule.Asleep() || !l.Loop.Reached(l.armedAt.Add(extendEvery), now) {
		return
	}
	l.armedAt = now
	l.Loop.Statement(cadence.ArmFor, func(ctx context.Context) func() {
		err := l.waker.Arm(ctx)
		return func() {
			if err != nil {
				l.schedule.ArmingFailed(now)
			}
		}
	})
}

// State is DatabaseStatus.Wakeup while the log is not tailed.
func (l *Listener) State() string {
	switch {
	case l.listening && l.declined:
		return "poll"
	case l.listening:
		return "bell"
	case l.connect != nil && l.disconnect == nil:
		return "poll: standing by"
	case l.err != nil:
		return "poll: " + errclass.SafeError(l.err)
	}
	return "poll"
}
