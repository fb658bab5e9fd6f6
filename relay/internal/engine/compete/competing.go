package compete

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Competitor runs the claim mode "competing", and owns the size of its claims.
//
// A claim locks the oldest rows, publishes them, and settles them in the same transaction.
// Several relays take disjoint claims. Events are in order only within a claim, and no key is
// held: a failed row is claimed again when its retry time has come. The locks are held during
// the publish, which claim_calls.go bounds. What was accepted is always settled.
//
// Claims exclude the topics of unavailable destinations. Their rows are the oldest, and would
// otherwise fill every claim. A peek before each claim tells what operators have paused.
//
// Row locks keep the relays apart, but each still holds a lease, for two reasons:
//
//   - The lease names the claim mode. Relays of different modes or mappings would send every
//     event twice, so the one that comes second cannot join and stands by. In the lease row, the
//     old mode or the hash of the old mapping disappears with the last old relay.
//   - One relay owns all lanes, which only makes it the one that does the housekeeping.
//
// Renewals and housekeeping start, and are taken in, between two claims.
type Competitor struct {
	*env.Env
	Events      claimEvents
	Connection  *env.Connection
	Refresher   *env.Refresher
	Membership  *membership.Membership
	Maintenance *settle.Maintenance
	Router      *destinations.Router
	Pauses      *destinations.Pauses
	Breaker     *destinations.Breaker
	Throttle    *destinations.Throttle
	Publisher   *publish.Publisher
	Policy      *publish.Policy
	Screen      *buffer.Screen
	Records     *branches.BranchRegistry
	Pace        *ClaimPace
	search      claimSearch

	Rows    int           // the limit of the next claim
	passing time.Duration // spent on deferring rows since anything was sent
	expired bool          // the last claim got its rows after the lease had expired
}

// claimEvents connect the competitor to the rest of the pump.
type claimEvents interface {
	PausesRead(paused []driver.Control)
	Obstacles() []spec.Leftover
	// BetweenClaims is the moment to change routes and to record the status, because no loop
	// answers during a claim.
	BetweenClaims()
}

// Run claims until ctx ends. A Drain also ends when nothing more can be sent, or it gives up.
func (c *Competitor) Run(ctx context.Context) (env.Ending, error) {
	failures := env.DatabaseBackoff()
	var wait time.Duration
	for c.attend(ctx, max(wait, time.Until(c.Throttle.NextBatch)), c.introduced) {
		if c.Loop.Once && (c.Membership.KeptOut() || c.Pass.Exhausted(c.Membership.Err, time.Now())) {
			return env.GivenUp, nil
		}
		c.Breaker.Step(time.Now())
		if wait = poll.Jitter(c.DB.PollInterval); c.Membership.Balancer.StandsBy() {
			if c.Loop.Once {
				c.Pass.AwaitOthers(time.Now())
			}
			continue
		}
		began := time.Now()
		cl, err := c.claim(ctx)
		if c.Metrics.Polled(); cl == nil {
			continue
		}
		c.Health.Note("claim", err)
		atOnce, done := false, true
		if err == nil {
			failures.Reset()
			atOnce, done = c.Pace.after(cl, time.Since(began))
			wait = c.Pace.pollInterval()
		}
		switch {
		case c.Loop.Once && done && err == nil && (c.Breaker.AwaitsTry() || c.Records.Busy()):
			wait = min(wait, eagerPoll)
		case c.Loop.Once && done && err == nil && c.passedOver(ctx, began):
			c.Pass.AwaitOthers(time.Now())
			wait = min(wait, env.CountEvery)
		case c.Loop.Once && done:
			c.attend(ctx, 0, func() bool { return !c.Maintenance.Running })
			return env.Complete, err
		case err != nil:
			// A claim that failed after it published causes duplicates, so it is repeated less often.
			if wait = failures.Next(); cl.claimed == 0 {
				wait = min(wait, backoff.ResumeWithin)
			}
		case atOnce:
			wait = 0
		}
		for d := range c.Breaker.Open {
			wait = min(wait, max(time.Until(d.Judge.Until()), 0))
		}
	}
	return env.Interrupted, nil
}

// passedOver reports whether events are pending that the last claim should have taken. A claim
// skips locked rows, and their holder may never deliver them.
func (c *Competitor) passedOver(ctx context.Context, began time.Time) bool {
	if len(c.Events.Obstacles()) > 0 {
		return false
	}
	r, err := env.FinalReport(ctx, c.DB.Store)
	writtenSince := r.OldestPendingSeconds > 0 && r.OldestPendingSeconds <= time.Since(began).Seconds()
	return err == nil && r.PendingEvents > r.HeldEvents && !writtenSince
}

// claimTimeout is the full time for each step of a claim in the database. A store may allow less.
const claimTimeout = time.Minute

// claim makes one claim. It returns nil if the lease does not allow one.
func (c *Competitor) claim(ctx context.Context) (*claim, error) {
	cl, start := &claim{c: c, sparing: c.Pace.sparing}, time.Now()
	ctx = silence.WithServer(c.Share.Limit(ctx), c.Loop.Timeouts.Limit(claimTimeout, start))
	defer func() { c.Loop.Timeouts.Returned(start, time.Since(start)-cl.publishing) }()
	peeking, cancel := silence.Bound(ctx, claimTimeout)
	defer cancel()
	peek, err := c.DB.Store.Fetch(peeking, driver.FetchQuery{Peek: true, Rows: 1, Bytes: 1})
	if err != nil {
		c.passing = 0
		return cl, err
	}
	if !c.admitted() { // the peek may have outlasted the lease
		return nil, nil //nolint:nilnil // no claim is no error
	}
	c.Connection.NoteClock(peek.Now, time.Now())
	c.Records.Read(peek.Paused)
	c.Events.PausesRead(peek.Paused)
	err = cl.run(ctx)
	if c.expired = cl.expired; err == nil {
		pausing, cancel := silence.Bound(ctx, claimTimeout)
		defer cancel()
		err = c.Pauses.TakeRequested()(pausing)
	}
	if !cl.full || len(cl.Delivered) > 0 {
		c.passing = 0
	} else if cl.deferred {
		c.passing += time.Since(start)
	}
	if c.Rows = min(2*c.Rows, c.DB.Batch); cl.bytes >= c.Share.Budget { // lock no more rows than fit in memory
		c.Rows = max(1, int(int64(cl.claimed)*c.Share.Budget/cl.bytes))
	}
	return cl, err
}

// attend looks after the lease and the housekeeping until the wait is over and ready reports
// true. It reports false if ctx ended first.
func (c *Competitor) attend(ctx context.Context, wait time.Duration, ready func() bool) bool {
	for until := time.Now().Add(wait); ctx.Err() == nil; c.Loop.Await(ctx.Done()) {
		c.Loop.FinishReturned()
		now := c.Loop.BeginStep()
		c.Refresher.Step(now)
		c.Membership.Step(now)
		c.Maintenance.StepHousekeeping(now)
		c.Pass.Step(now)
		c.Events.BetweenClaims()
		c.Records.Step(now)
		if c.Loop.Reached(until, now) && ready() {
			return true
		}
	}
	return false
}

// admitted reports whether this relay may claim. Once its lease has expired, relays of another
// mode may have joined.
func (c *Competitor) admitted() bool {
	return c.Membership.Leaser == nil || time.Now().Before(c.Membership.GoodUntil)
}

// introduced reports whether joining has succeeded or failed. Joining includes asking for the
// lanes, from which a store can tell later that a relay was here.
func (c *Competitor) introduced() bool {
	m := c.Membership
	return m.Err != nil || c.admitted() && (m.Serves() || !m.Busy || time.Since(c.Loop.Started) > c.Cfg.Lease)
}
