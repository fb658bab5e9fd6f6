package relay

import (
	"context"
	"time"
)

// doorbell owns the connection for wake-up notifications, and their arming.
//
// A notification costs the writer time, so a [Waker] sends one only while it is armed. An
// empty fetch arms it, and the pump then sleeps until a notification, the poll interval or
// the next due row. During the sleep the doorbell extends the arming. The arming of a killed
// relay expires by itself.
type doorbell struct {
	*env
	signal    chan struct{}
	listening bool
	err       error // why the last connection ended
	asleep    bool
	armedAt   time.Time
}

const (
	armFor      = time.Second
	extendEvery = 500 * time.Millisecond
)

// ring signals the loop. Any goroutine may call it.
func (d *doorbell) ring() {
	select {
	case d.signal <- struct{}{}:
	default: // a signal is already waiting
	}
}

// listen keeps the connection until ctx ends, and then closes the returned channel. The loop
// calls lost each time that the connection breaks.
func (d *doorbell) listen(ctx context.Context, lost func()) <-chan struct{} {
	stopped := make(chan struct{})
	waker, ok := d.db.Store.(Waker)
	if !ok || d.loop.once {
		close(stopped)
		return stopped
	}
	go func() {
		defer close(stopped)
		retry := backoff{base: 500 * time.Millisecond, cap: 30 * time.Second}
		for {
			began := time.Now()
			d.loop.send(ctx, func() { d.listening = true })
			err := waker.Listen(ctx, d.ring)
			d.loop.send(ctx, func() { d.disconnected(err); lost() })
			if time.Since(began) > time.Minute {
				retry.reset()
			}
			if ctx.Err() != nil || !sleep(ctx, retry.next()) {
				return
			}
		}
	}()
	return stopped
}

func (d *doorbell) disconnected(err error) {
	if d.err == nil && err != nil {
		d.log.Warn("no wake-up: polling", "error", err, hintAttr(HintOf(err)))
	}
	d.listening, d.err = false, err
}

// sleep records that a fetch has armed the store.
func (d *doorbell) sleep(now time.Time) { d.asleep, d.armedAt = true, now }
func (d *doorbell) wake()               { d.asleep = false }

// extend renews the arming when that is due. The loop calls failed if the store refuses.
func (d *doorbell) extend(now time.Time, failed func()) {
	if !d.asleep || !d.loop.reached(d.armedAt.Add(extendEvery), now) {
		return
	}
	d.armedAt = now
	d.loop.statement(armFor, func(ctx context.Context) func() {
		err := d.db.Store.(Waker).Arm(ctx)
		return func() {
			if err != nil {
				d.asleep = false
				failed()
			}
		}
	})
}

// state is [DatabaseStatus].Wakeup while the log is not tailed.
func (d *doorbell) state() string {
	switch {
	case d.listening:
		return "bell"
	case d.err != nil:
		return "poll: " + safeError(d.err)
	}
	return "poll"
}
