package engine

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/conn/sighting"
	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/compete"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/dispatch"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/fetch"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/spec"
)

// pump is the event loop of one database. It owns no mechanism itself: it steps its components
// in order, and passes on the events that concern several of them (wiring.go).
//
//	┌───────────────────────────── step ─────────────────────────────┐
//	▼           ▼          ▼            ▼         ▼        ▼         ▼
//	membership  held keys  dispatcher   settler   tailer   reader    maintenance
//	└───────────┴──────────┴──────┬─────┴─────────┴────────┴─────────┘  goroutines
//	                              ▼
//	                 results, one at a time, in the loop
//
// Any component may read another's fields, but only its own methods write them.
type pump struct {
	// These outlive a run.
	*env.Env
	plans      routing.Plans
	added      time.Time // by a reload; otherwise zero
	throttle   *destinations.Throttle
	disk       *settle.DiskGauge
	contact    *env.Contact
	sightings  *sighting.Board
	topology   *atomic.Pointer[topology]
	doubts     doubts
	read       fetch.ReadMode
	lastStatus atomic.Pointer[spec.DatabaseStatus] // recorded between competing claims

	// These are new for each run.
	connection  *env.Connection
	refresher   *env.Refresher
	follower    *env.StoreFollower
	resenders   *publish.Resenders
	membership  *membership.Membership
	reach       *reach
	readiness   *readiness
	privileges  *privileges
	pauses      *destinations.Pauses
	obedience   *pauseAck
	router      *destinations.Router
	rerouter    *rerouter
	breaker     *destinations.Breaker
	rotation    *buffer.Rotation
	buffer      *buffer.Buffer
	evictor     *fetch.Evictor
	lookahead   *buffer.Lookahead
	freshness   *buffer.Freshness
	poller      *poll.Poller
	changes     *buffer.Changes
	floors      *poll.Floors
	tailer      *fetch.Tailer
	reader      *fetch.Reader
	heldKeys    *heldkeys.HeldKeys
	keyScan     *heldkeys.KeyScan
	slowStart   *settle.SlowStart
	dispatcher  *dispatch.Dispatcher
	settler     *settle.Settler
	records     *branches.BranchRegistry
	recordCheck *branches.RecordCheck
	expiry      *branches.RecordExpiry
	splitting   *branches.Splitting
	maintenance *settle.Maintenance
	competitor  *compete.Competitor
}

func newPump(r *Relay, db spec.Database, first *routing.Plan, added time.Time) *pump {
	e := env.NewEnv(&r.cfg, db, first.Share, r.cfg.Logger, &r.delivered)
	p := &pump{
		Env: e, added: added, throttle: &destinations.Throttle{Env: e, Limit: &r.limit}, disk: &settle.DiskGauge{Env: e},
		contact: &r.Contact, sightings: &r.sightings, topology: &r.topology,
	}
	p.plans.Offer(first)
	p.read.Set(db, db.Read)
	return p
}

func (p *pump) run(ctx context.Context, once bool, triedOpen func(error)) (report spec.DrainReport, err error) {
	ctx = p.withLimits(ctx)
	defer p.Loop.Begin(ctx, once)()
	p.wire()
	if err := p.connection.Open(ctx, triedOpen); err != nil || ctx.Err() != nil {
		return report, err
	}
	defer p.plans.Use()()
	defer p.follower.Start(ctx)()
	stopResending := p.resenders.Start(ctx)
	defer func() { err = errors.Join(err, stopResending()) }()
	p.rerouter.step(time.Now())
	p.privileges.check(ctx)
	p.Pass.Progress() // opening may have been slow
	if p.connection.Server.Remote {
		p.Loop.ExpectSilence(p.Cfg.Lease)
	}
	delivered, dead, dropped := p.Metrics.Delivered.Load(), p.Metrics.Dead.Load(), p.Metrics.Dropped.Load()
	if p.DB.Claim == spec.ClaimCompeting {
		report.Left, err = p.compete(ctx)
	} else {
		report.Left, err = p.shareLanes(ctx)
	}
	report.Delivered, report.Dead = p.Metrics.Delivered.Load()-delivered, p.Metrics.Dead.Load()-dead
	report.Dropped = p.Metrics.Dropped.Load() - dropped
	return report, err
}

// named puts the database's name before an error.
func (p *pump) named(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("database %q: %w", p.DB.Name, err)
}

// withLimits returns the context for calls of the store.
func (p *pump) withLimits(ctx context.Context) context.Context {
	return silence.With(p.plans.Latest.Load().Share.Limit(ctx), silence.Limits{Relay: silence.Within(p.Cfg.Lease)})
}

func (p *pump) compete(ctx context.Context) (left []spec.Leftover, err error) {
	end, err := p.competitor.Run(ctx)
	p.lastStatus.Store(nil)
	p.shutDown()
	p.membership.Leave(ctx)
	return p.leftovers(ctx, end), err
}

func (p *pump) shareLanes(ctx context.Context) (left []spec.Leftover, err error) {
	listenCtx, stopListening := context.WithCancel(ctx)
	defer stopListening()
	stopped := p.poller.Listen(listenCtx)
	end := p.serve(ctx)
	p.shutDown()
	stopListening()
	<-stopped
	p.membership.Leave(ctx)
	return p.leftovers(ctx, end), p.Loop.Fatal
}

// serve is the loop.
func (p *pump) serve(ctx context.Context) (end env.Ending) {
	l, stop := p.Loop, ctx.Done()
	l.Serving.Store(true)
	defer l.Serving.Store(false)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		p.step(l.BeginStep())
		switch {
		case l.Fatal != nil:
			return env.Interrupted
		case l.Stopping:
			if l.Reached(l.StopBy, time.Now()) || len(p.dispatcher.InFlight) == 0 && p.settler.Idle() {
				return end
			}
		case l.Once:
			if how, over := p.drained(time.Now()); over {
				end = how
				p.beginStop()
				continue
			}
		}
		timer.Reset(max(0, time.Until(l.WakeAt)))
		select {
		case then := <-l.Done:
			l.Finish(then)
			l.FinishReturned()
		case <-p.poller.Doorbell.Signal:
			p.poller.Notify()
		case command := <-l.Commands:
			command()
		case <-l.Nudged:
		case <-timer.C:
		case <-stop:
			stop = nil
			p.beginStop()
		}
	}
}

// beginStop lets the batches in flight return, and starts no others.
func (p *pump) beginStop() {
	p.Loop.Stop(p.Cfg.DrainTimeout)
	p.buffer.DropWhere(buffer.EveryQueue)
}

// step starts all work that may start now, in the order in which each makes room for the next.
func (p *pump) step(now time.Time) {
	if p.follower.TakeMove() {
		p.startOver()
	}
	p.refresher.Step(now)
	p.obedience.step(now)
	p.membership.Step(now)
	p.heldKeys.Step(now)
	if !p.Loop.Stopping && p.membership.Serves() {
		p.keyScan.Step(now)
	}
	p.breaker.Step(now)
	p.freshness.Step(now)
	p.dispatcher.Step(now)
	p.rerouter.step(now)
	p.records.Step(now)
	p.expiry.Step(now)
	p.splitting.Step(now)
	p.evictor.Step(now)
	p.settle(now)
	p.tailer.Step(now)
	p.poller.Doorbell.Keep(p.membership.Serves() && !p.tailer.Up)
	p.reader.Step(now)
	if !p.Loop.Stopping && !p.changes.Reading() {
		p.poller.KeepArmed(now)
	}
	p.maintenance.Step(now)
	p.Pass.Step(now)
}

// settle steps the settler, and reports whether all outcomes have committed.
func (p *pump) settle(now time.Time) bool {
	room, _ := p.buffer.Room() // unsettled rows take up the buffer
	p.settler.Step(now, settle.Traffic{
		Rate:     p.poller.Pacer.Rate(now),
		Busy:     len(p.dispatcher.InFlight) > 0 || p.changes.Reading(),
		Awaited:  p.Loop.Stopping || p.Loop.Once || p.poller.Urgent() || p.slowStart.Active() || len(p.heldKeys.Keys) > 0,
		Streamed: p.changes.InStep && room > 0,
	})
	return p.settler.Idle()
}

func (p *pump) shutDown() {
	if !p.Loop.ShutDown(p.settle) {
		p.Log.Warn("stopped with calls in flight", "calls", len(p.dispatcher.InFlight))
	}
}
