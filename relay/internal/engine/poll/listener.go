package poll

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Doorbell owns the connection for wake-up notifications, and their arming.
//
// A notification costs the writer time, so a [Waker] sends one only while it is armed. An
// empty fetch arms it, and the pump then sleeps until a notification, the poll interval or
// the next due row. During the sleep the doorbell extends the arming. The arming of a killed
// relay expires by itself.
//
// The connection exists only while it is of use: not on a standby, and not beside the log.
type Doorbell struct {
	*env.Env
	Signal    chan struct{}
	listening bool
	err       error // why the last connection ended
	declined  bool  // the store was not armed by the last empty fetch that asked for it
	asleep    bool
	armedAt   time.Time

	connect    func() (disconnect func()) // nil unless the store has notifications
	disconnect func()                     // nil while no connection is wanted
}

const (
	armFor      = time.Second
	extendEvery = 500 * time.Millisecond
	// proofTime is how long a listener that has failed before must last, unless it rings.
	proofTime = 3 * time.Second
)

// Ring signals the loop. Any goroutine may call it.
func (d *Doorbell) Ring() {
	select {
	case d.Signal <- struct{}{}:
	default: // a signal is already waiting
	}
}

// listen lets keep open connections until ctx ends. It closes the returned channel when they
// are closed. The loop calls lost each time that a connection breaks.
func (d *Doorbell) listen(ctx context.Context, lost func()) <-chan struct{} {
	turn, stopped := make(chan struct{}, 1), make(chan struct{})
	context.AfterFunc(ctx, func() { turn <- struct{}{}; close(stopped) })
	if waker, ok := d.DB.Store.(driver.Waker); ok && !d.Loop.Once {
		d.connect = func() func() {
			ctx, cancel := context.WithCancel(ctx)
			go func() {
				select {
				case turn <- struct{}{}: // the previous connection is closed
					d.stayConnected(ctx, waker, lost)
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
func (d *Doorbell) Keep(wanted bool) {
	switch {
	case wanted && d.disconnect == nil && d.connect != nil:
		d.disconnect, d.listening = d.connect(), d.err == nil
	case !wanted && d.disconnect != nil:
		d.disconnect()
		d.disconnect, d.listening, d.asleep = nil, false, false
	}
}

// stayConnected runs outside the loop. After a failure it trusts a new connection only once that
// has proved itself, or each attempt would make the writers notify for nothing.
func (d *Doorbell) stayConnected(ctx context.Context, waker driver.Waker, lost func()) {
	for retry := (backoff.Backoff{Base: 500 * time.Millisecond, Cap: 30 * time.Second}); ctx.Err() == nil; {
		attempt, end := context.WithCancel(ctx)
		proved := sync.OnceFunc(func() { go d.inLoop(attempt, func() { d.listening = true }) })
		began, proof := time.Now(), time.AfterFunc(proofTime, proved)
		err := waker.Listen(attempt, func() { proved(); d.Ring() })
		proof.Stop()
		end()
		d.inLoop(ctx, func() { d.disconnected(err); lost() })
		if time.Since(began) > time.Minute {
			retry.Reset()
		}
		backoff.Sleep(ctx, retry.Next())
	}
}

// inLoop has the loop call do, unless ctx ends first.
func (d *Doorbell) inLoop(ctx context.Context, do func()) {
	d.Loop.Send(ctx, func() {
		if ctx.Err() == nil {
			do()
		}
	})
}

func (d *Doorbell) disconnected(err error) {
	if d.err == nil && err != nil && !errors.Is(err, ability.ErrPollingOnly) {
		d.Log.Warn("no wake-up: polling", "error", err, errclass.HintAttr(errclass.HintOf(err)))
	}
	d.listening, d.err = false, err
}

// fetched records whether the store lets itself be armed. MySQL does not while the outbox is idle.
func (d *Doorbell) fetched(q driver.FetchQuery, f driver.Fetched) {
	if q.Arm > 0 && !q.Disarm && len(f.Rows)+len(f.Closed) == 0 {
		d.declined = !f.Armed
	}
}

// sleep records that a fetch has armed the store.
func (d *Doorbell) sleep(now time.Time) { d.asleep, d.armedAt = true, now }

func (d *Doorbell) Wake() { d.asleep = false }

// extend renews the arming when that is due. The loop calls failed if the store refuses.
func (d *Doorbell) extend(now time.Time, failed func()) {
	if !d.asleep || !d.Loop.Reached(d.armedAt.Add(extendEvery), now) {
		return
	}
	d.armedAt = now
	d.Loop.Statement(armFor, func(ctx context.Context) func() {
		err := d.DB.Store.(driver.Waker).Arm(ctx)
		return func() {
			if err != nil {
				d.asleep = false
				failed()
			}
		}
	})
}

// State is [DatabaseStatus].Wakeup while the log is not tailed.
func (d *Doorbell) State() string {
	switch {
	case d.listening && d.declined:
		return "poll"
	case d.listening:
		return "bell"
	case d.connect != nil && d.disconnect == nil:
		return "poll: standing by"
	case d.err != nil:
		return "poll: " + errclass.SafeError(d.err)
	}
	return "poll"
}
