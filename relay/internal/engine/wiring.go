package engine

import (
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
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
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/lanes"
	"github.com/postrider/postrider/relay/internal/liveness"
	"github.com/postrider/postrider/relay/internal/naming"
)

// This file connects the components of a pump. A component holds those below it, and reports
// upwards through a small interface or a function. All of these calls are synchronous, because
// the order of each key depends on their effects coming before the next step.
//
//	   membership                     maintenance
//	   lease and lanes                promotes scheduled rows, removes old ones
//	        │ which rows are ours
//	        ▼
//	     reader ◄── poller, tailer: when and how to read
//	        │ rows
//	        ▼
//	     buffer ◄─────────────────── heldKeys: reads the keys that have held rows
//	        │ ready keys                 ▲
//	        ▼                            │ failed events
//	   dispatcher ──► broker ──► policy ─┤
//	        ▲                      │     │ accepted events, and marks from heldKeys
//	        │ who may be sent to   │     ▼
//	     breaker ◄─────────────────┘  settler ──► database
//
// Each component writes only its own fields, none refers to pump, and no type has more than
// 40 methods. Tests in internal/test/lint enforce these rules. With competing claims,
// competitor replaces the reader, the dispatcher and the settler.
//
// The files of the package, by subject:
//
//	the adapters' contracts          broker, store, store_optional, leaser, tailer, splitter, limits
//	the loop and its shutdown        pump, loop, stop
//	reloads                          reload, supervisor, plan, share, rerouter
//	the end and report of a Drain    leftover, pass
//	opening a store, its timeouts    startup, refresher, timeouts
//	switchovers                      follower
//	a destination that moves         archive, resenders, resender, gate, repetition, pauses_shared
//	fetching in order, once          reader, exclusion, changes, floor
//	when to fetch                    poller, readbudget, doorbell, internal/cadence
//	reading the log or the table     tailing, stream
//	memory, row limits, expiry       buffer, evictor, lookahead, bypass, freshness, screen
//	routing and batching             router, resolve, dispatcher, batcher, throttle, internal/admit
//	branches and dropped events      branch*, splitting, bulk, records*, recordcheck, outgoing
//	results and maintenance          policy, outcome, recorder, settler, maintenance
//	outages and pauses               contact, destination, breaker, pauses, obedience, names, causelog, selfreport
//	retries and held keys            retry, heldkeys, keyscan
//	poison event or outage           evidence, internal/judge
//	events that crash the relay      slowstart, crashmarker
//	sharing lanes, takeovers         membership, tenure, balancer, attendance, vacancy, internal/lanes, internal/liveness
//	what other relays reach          reach, readiness
//	who delivers                     target, privileges, balancer, internal/lanes
//	competing claims                 competing, claim*
//	removing event data from errors  privacy

// wire makes the components for one run.
func (p *pump) wire() {
	e := p.Env
	leaser, _ := e.DB.Store.(driver.Leaser)

	p.connection = &env.Connection{Env: e}
	e.Pass.Begin(e, p.connection)
	e.Health.NoteVacancy(nil)
	p.follower = &env.StoreFollower{Env: e, Connection: p.connection, Sightings: p.sightings}
	p.refresher = env.NewRefresher(e, p.connection)
	detector := liveness.New(e.Cfg.Lease)
	detector.Wary = settle.HasHandler(e.Cfg.Targets) // a crash that goes unnoticed ends another instance of the application
	e.Health.InForce.Store(leaser == nil)
	p.membership = &membership.Membership{
		Env: e, Events: p, Connection: p.connection, Leaser: leaser, Detector: detector, Attendance: membership.NewAttendance(e, detector),
		Balancer: &membership.Balancer{
			Env: e, Connection: p.connection, Detector: detector, Planner: lanes.Planner{Lease: e.Cfg.Lease}, Enough: true,
			Describe: func(a *selfreport.Announcement) { p.reporter().describe(a) },
			Arbiter: lanes.Arbiter{
				Lease: e.Cfg.Lease, Match: naming.MatchTopic,
				Routes: func(topic string) bool { return p.reporter().routes(topic) },
			},
		},
	}

	p.poller, p.floors, p.pauses = poll.NewPoller(e, p.membership), &poll.Floors{}, &destinations.Pauses{Env: e}
	p.changes, p.rotation = &buffer.Changes{Poller: p.poller, Touched: func(k driver.Key) { p.lookahead.Touched(k) }}, &buffer.Rotation{Pauses: p.pauses}
	p.router = destinations.NewRouter(e, p.plans.Latest.Load().Routes, p.pauses, func() map[string]bool { return p.buffer.Topics() })
	p.breaker = &destinations.Breaker{Env: e, Events: p, Router: p.router, Pauses: p.pauses, Open: map[*state.Destination]struct{}{}}
	p.reach = &reach{Env: e, contact: p.contact, balancer: p.membership.Balancer, router: p.router, breaker: p.breaker, accepted: map[string]time.Time{}}
	p.readiness = &readiness{Env: e, balancer: p.membership.Balancer, reach: p.reach, doubts: &p.doubts, refuted: map[string]refutation{}}
	p.privileges = &privileges{Env: e, router: p.router}
	screen := &buffer.Screen{Env: e, Connection: p.connection}
	p.buffer = &buffer.Buffer{
		Env: e, Router: p.router, Rotation: p.rotation, Changes: p.changes, Screen: screen,
		ReleasedHeld: func(it *state.Item) { p.heldKeys.Released(it) },
	}
	p.settler = &settle.Settler{
		Env: e, Membership: p.membership, Buffer: p.buffer, Changes: p.changes,
		Delivered: func(rows int) { p.slowStart.Delivered(rows) },
	}
	p.slowStart = &settle.SlowStart{Env: e, Settler: p.settler}
	p.records = &branches.BranchRegistry{Env: e, Router: p.router, Buffer: p.buffer, Membership: p.membership, ReadAgain: p.ReadAgain}
	p.recordCheck = &branches.RecordCheck{Env: e, Membership: p.membership, Router: p.router, Records: p.records, Poller: p.poller}
	p.expiry = &branches.RecordExpiry{Env: e, Records: p.records, Connection: p.connection}
	p.splitting = &branches.Splitting{
		Env: e, Router: p.router, Buffer: p.buffer, Changes: p.changes, Poller: p.poller, Settler: p.settler,
		Records: p.records, ReadAgain: p.ReadAgain,
	}
	p.heldKeys = &heldkeys.HeldKeys{
		Env: e, Membership: p.membership, Router: p.router, Buffer: p.buffer, Changes: p.changes,
		Poller: p.poller, Settler: p.settler, Throttle: p.throttle, Check: p.recordCheck,
	}
	p.keyScan = &heldkeys.KeyScan{Env: e, HeldKeys: p.heldKeys}
	p.lookahead = &buffer.Lookahead{Env: e, Router: p.router, Pauses: p.pauses, Buffer: p.buffer, Changes: p.changes}
	p.evictor = &fetch.Evictor{
		Env: e, Router: p.router, Pauses: p.pauses, Buffer: p.buffer, Changes: p.changes, HeldKeys: p.heldKeys, Poller: p.poller,
		Lookahead: p.lookahead, ReadAgain: p.ReadAgain,
	}
	p.freshness = &buffer.Freshness{Buffer: p.buffer, Pauses: p.pauses, ReadAgain: p.ReadAgain, Resuming: map[*state.Destination]bool{}}
	p.maintenance = &settle.Maintenance{
		Env: e, Membership: p.membership, Pauses: p.pauses, Poller: p.poller, Changes: p.changes, Floors: p.floors, Disk: p.disk,
	}

	stream := &fetch.StreamPacer{Env: e, Poller: p.poller, Changes: p.changes}
	p.tailer = &fetch.Tailer{
		Env: e, Wanted: &p.read, Membership: p.membership, Doorbell: p.poller.Doorbell, Stream: stream,
		Retries: backoff.Backoff{Base: 100 * time.Millisecond, Cap: fetch.RetrySweeps * e.DB.SweepInterval},
	}
	p.reader = &fetch.Reader{
		Env: e, Events: p, Connection: p.connection, Membership: p.membership, Poller: p.poller, Changes: p.changes,
		Floors: p.floors, Tailer: p.tailer, Stream: stream, Router: p.router, Buffer: p.buffer, Breaker: p.breaker,
		Evictor: p.evictor, Lookahead: p.lookahead, HeldKeys: p.heldKeys, Maintenance: p.maintenance,
		Records: p.records, RecordCheck: p.recordCheck, Expiry: p.expiry,
		Bypass: &fetch.Bypass{Env: e, Settler: p.settler}, LookBypass: &fetch.Bypass{Env: e, Settler: p.settler, Lookahead: p.lookahead},
	}

	p.resenders = &publish.Resenders{Env: e, Plans: &p.plans, Flush: p.flush}
	publisher := &publish.Publisher{Env: e, Connection: p.connection, Resenders: p.resenders, Splitting: p.splitting}
	policy := &publish.Policy{Env: e, Connection: p.connection, Breaker: p.breaker, Screen: screen}
	p.dispatcher = &dispatch.Dispatcher{
		Env: e, Membership: p.membership, Buffer: p.buffer, Rotation: p.rotation, Freshness: p.freshness,
		Throttle: p.throttle, SlowStart: p.slowStart, Publisher: publisher, InFlight: map[*state.Batch]time.Time{},
		Batcher: &dispatch.Batcher{
			Env: e, Membership: p.membership, Buffer: p.buffer, Rotation: p.rotation, Breaker: p.breaker, Throttle: p.throttle, SlowStart: p.slowStart,
			Taken: state.EventSet{},
		},
		Recorder: &dispatch.ResultHandler{
			Env: e, Policy: policy, Breaker: p.breaker, Screen: screen, Membership: p.membership, Buffer: p.buffer, Rotation: p.rotation,
			Poller: p.poller, HeldKeys: p.heldKeys, Settler: p.settler, SlowStart: p.slowStart, Splitting: p.splitting,
		},
	}
	p.obedience = &pauseAck{Env: e, pauses: p.pauses, shared: &p.resenders.Pauses, router: p.router, dispatcher: p.dispatcher, membership: p.membership}
	p.rerouter = &rerouter{
		Env: e, plans: &p.plans, router: p.router, buffer: p.buffer, changes: p.changes, breaker: p.breaker,
		dispatcher: p.dispatcher, records: p.records, membership: p.membership, readAgain: p.ReadAgain,
	}
	p.competitor = &compete.Competitor{
		Env: e, Events: p, Connection: p.connection, Membership: p.membership, Maintenance: p.maintenance, Router: p.router,
		Pauses: p.pauses, Breaker: p.breaker, Throttle: p.throttle, Publisher: publisher, Policy: policy, Screen: screen,
		Refresher: p.refresher, Records: p.records, Pace: &compete.ClaimPace{Env: e}, Rows: e.DB.Batch,
	}
	p.reset()
}

// reset drops all that is known about the outbox's rows. Results of work in flight become stale.
func (p *pump) reset() {
	p.dispatcher.Reset() // first, because withdrawing a batch changes other components
	p.slowStart.Reset()
	p.Loop.Reset()
	p.changes.Reset()
	p.poller.Reset()
	p.floors.Reset()
	p.reader.Reset()
	p.pauses.Reset()
	p.resenders.Pauses.Forget()
	p.router.Reset()
	p.buffer.Reset()
	p.rotation.Reset()
	p.evictor.Reset()
	p.lookahead.Reset()
	p.settler.Reset()
	p.records.Reset()
	p.recordCheck.Reset()
	p.expiry.Reset()
	p.splitting.Reset()
	p.heldKeys.Reset()
	p.keyScan.Reset()
	p.maintenance.Reset()
	p.Health.Forget()
}

// ServerChanged handles a fetch from a promoted standby or a restored file. Other events may
// have the same ids there, so the buffer is dropped and nothing in flight is settled. The
// store is then opened again, and the lease renewed.
func (p *pump) ServerChanged(identity string) {
	p.Log.Warn("another server: memory dropped", "was", p.connection.Server.Identity, "is", identity)
	p.follower.NoteFetchNoticed()
	p.startOver()
}

func (p *pump) startOver() {
	p.reset()
	p.membership.ServerChanged()
	p.connection.Reopen(env.ResumeBackoff())
}

// ReadAgain fetches and scans the held keys soon, because rows that were excluded may be sent now.
func (p *pump) ReadAgain(now time.Time) {
	p.changes.Note()
	p.poller.FetchSoon()
	p.keyScan.Rescan(now)
}

// flush is [resenders].flush.
func (p *pump) flush(broker string, before time.Time, done func()) bool {
	for b, sent := range p.dispatcher.InFlight {
		if !sent.After(before) && b.Dests[0].BrokerName == broker {
			return false
		}
	}
	if p.settler.Next.Len() > settle.SettleRows { // they take more than one commit
		return false
	}
	p.settler.AfterCommit(done)
	return true
}

func (p *pump) PausesRead(paused []driver.Control) {
	p.breaker.EndWaits(p.pauses.NewProbeRequests(paused))
	before := *p.pauses
	changed := p.pauses.Replace(paused)
	p.resenders.Pauses.Set(p.pauses.Active)
	if !changed {
		return
	}
	p.ReadAgain(time.Now())
	for _, d := range p.router.Destinations {
		if before.Destination(d) && !p.pauses.Destination(d) {
			p.breaker.EndPause(d)
			p.freshness.Resumes(d)
		}
		p.buffer.DropReady(d, func(q *state.Queue) bool { return p.router.Paused(q.Topic) })
		p.rotation.Add(d)
	}
}

func (p *pump) CircuitOpened(d *state.Destination) {
	d.Sizer.Forget()
	d.Window.Forget()
	p.changes.Note()
	p.evictor.Search(d)
	p.buffer.DropReady(d, buffer.EveryQueue)
}

func (p *pump) CircuitHalfOpened(d *state.Destination, now time.Time) {
	d.Sizer.Restart()
	p.freshness.Resumes(d)
	p.ReadAgain(now)
	p.rotation.Add(d)
}

func (p *pump) CircuitClosed(d *state.Destination) {
	p.changes.Note()
	p.rotation.Add(d)
}

func (p *pump) LanesGained(first, afterCrash bool) {
	if first {
		p.reader.ForgetDue() // what was due before has been another relay's work since
	}
	if afterCrash {
		p.slowStart.Begin()
	}
	p.floors.Gained()
	p.recordCheck.Gained()
	p.resenders.Gain()
	p.ReadAgain(time.Now())
}

func (p *pump) LanesLost(lanes driver.Lanes) {
	p.changes.LoseLanes(lanes)
	p.heldKeys.LoseLanes(lanes)
	p.buffer.DropLanes(lanes)
}

func (p *pump) LeaseLost() {
	p.LanesLost(driver.AllLanes)
	p.settler.LeaseLost()
	p.changes.Note()
}

// LeaseRevived reads the outbox again before anything is sent. "postrider pause" does not wait for
// a relay whose lease has expired, so the rows that were read before may be paused by now.
func (p *pump) LeaseRevived() {
	p.LanesLost(driver.AllLanes)
	p.recordCheck.Gained()
	p.ReadAgain(time.Now())
}

func (p *pump) IdleLanes(lanes driver.Lanes, now time.Time) driver.Lanes {
	return p.buffer.IdleLanes(lanes, p.dispatcher.Hanging(now))
}

func (p *pump) Renewal(now time.Time) (lines []string, ok bool) {
	if p.dispatcher.Overdue(now) {
		return nil, false
	}
	return p.reporter().lines(p.tailer.State(), p.read.Optional(), now), true
}

func (p *pump) reporter() selfReporter {
	return selfReporter{
		Env: p.Env, balancer: p.membership.Balancer, privileges: p.privileges, topology: p.topology.Load(), reach: p.reach, readiness: p.readiness,
		router: p.router, buffer: p.buffer, breaker: p.breaker, plan: p.rerouter.plan, records: p.records, obedience: p.obedience,
	}
}

func (p *pump) Heard(now time.Time) (hurry bool) {
	p.reach.heard(now)
	p.privileges.heard(p.membership.Balancer.Live, now)
	return p.readiness.heard(now)
}

func (p *pump) FailingLanes() driver.Lanes { return p.reach.failing }
