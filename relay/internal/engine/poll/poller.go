// Package poll carries out the rules of package cadence, which say when to read. It owns what makes
// reads timely and cheap: the connection for wake-up notifications, and the floors at which fetches
// begin. Neither affects which events are delivered, or their order.
//
// A component that needs a read calls [Poller.ReadAgain] with its cause.
package poll

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// Poller connects a [cadence.Schedule] to the clock and the store. It owns the measurement of the
// network, whose delay is no load on the database.
type Poller struct {
	*env.Env
	pinger   storeapi.Pinger
	schedule *cadence.Schedule
	listener *Listener
	floors   Floors

	network time.Duration // of a fetch, at the last ping
	pinged  bool
}

// New returns the poller for one run.
func New(e *env.Env, store *adapter.Store, cfg cadence.Settings) *Poller {
	schedule := cadence.NewSchedule(cfg, time.Now())
	listener := &Listener{Env: e, waker: store.Waker, schedule: schedule, signal: make(chan struct{}, 1)}
	return &Poller{Env: e, pinger: store, schedule: schedule, listener: listener}
}

// Reset forgets what reads have shown, after a change of the server.
func (p *Poller) Reset() {
	p.schedule.Reset(time.Now())
	p.floors, p.network, p.pinged = Floors{}, 0, false
}

// ReadAgain is how a component says that the last read is out of date. The cause decides what follows.
func (p *Poller) ReadAgain(cause cadence.Cause) { p.schedule.Note(cause, time.Now()) }

// Schedule returns the times of the next reads.
func (p *Poller) Schedule() *cadence.Schedule { return p.schedule }

// Listener returns the receiver of wake-up notifications.
func (p *Poller) Listener() *Listener { return p.listener }

// Floors returns the low watermarks.
func (p *Poller) Floors() *Floors { return &p.floors }

// Due reports whether a fetch is due. If it is not, the loop wakes when it may be.
func (p *Poller) Due(now time.Time) bool { return p.Loop.Reached(p.schedule.NextFetch(now), now) }

// BeginFetch completes the query of a fetch that is about to be sent.
func (p *Poller) BeginFetch(q *storeapi.FetchQuery, now time.Time) {
	p.schedule.BeginFetch(q, p.listener.listening, now)
	p.floors.Apply(q, now)
}

// Fetched sets the time of the next fetch.
func (p *Poller) Fetched(r cadence.Result, now time.Time) {
	p.listener.fetched(r, now)
	ping := p.schedule.Fetched(r, now)
	if ping {
		p.ping(p.schedule.SetNetwork)
	}
}

// LearnFloors tells the floors how long the database has worked on a fetch. If the store does not say,
// it subtracts the network's time, which it measures once a fetch is slow enough for that to matter.
func (p *Poller) LearnFloors(q *storeapi.FetchQuery, f *storeapi.Fetched, sent, now time.Time) {
	if f.Took > 0 {
		p.floors.learn(q, f, f.Took)
		return
	}
	took := now.Sub(sent)
	unmeasured := !p.pinged
	if unmeasured && took > quickFetch && !p.Loop.IsDrain() {
		p.ping(func(time.Duration) {})
	}
	p.floors.learn(q, f, max(took-p.network, time.Microsecond))
}

// ping takes the fastest of three round trips, because one may have to connect first. Errors are
// left to the next fetch to report.
func (p *Poller) ping(measured func(network time.Duration)) {
	p.pinged = true
	p.Loop.Query(cadence.PingEvery, func(ctx context.Context) func() {
		var network [3]time.Duration
		for i := range network {
			began := time.Now()
			trips, err := p.pinger.Ping(ctx)
			if err != nil {
				return func() {}
			}
			network[i] = time.Since(began) * time.Duration(trips)
		}
		return func() {
			p.network = slices.Min(network[:])
			measured(p.network)
		}
	})
}
