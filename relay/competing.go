package relay

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/sql/silence"
)

// competitor runs the claim mode "competing", and owns the size of its claims.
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
type competitor struct {
	*env
	events      claimEvents
	connection  *connection
	refresher   *refresher
	membership  *membership
	maintenance *maintenance
	router      *router
	pauses      *pauses
	breaker     *breaker
	throttle    *throttle
	publisher   *publisher
	policy      *policy
	screen      *screen
	records     *records
	pace        *claimPace
	search      claimSearch

	rows    int           // the limit of the next claim
	passing time.Duration // spent on deferring rows since anything was sent
	expired bool          // the last claim got its rows after the lease had expired
}

// claimEvents connect the competitor to the rest of the pump.
type claimEvents interface {
	pausesRead(paused []Control)
	obstacles() []Leftover
	// betweenClaims is the moment to change routes and to record the status, because no loop
	// answers during a claim.
	betweenClaims()
}

// run claims until ctx ends. A Drain also ends when nothing more can be sent, or it gives up.
func (c *competitor) run(ctx context.Context) (ending, error) {
	failures := databaseBackoff()
	var wait time.Duration
	for c.attend(ctx, max(wait, time.Until(c.throttle.nextBatch)), c.introduced) {
		if c.loop.once && (c.membership.keptOut() || c.pass.exhausted(c.membership.err, time.Now())) {
			return givenUp, nil
		}
		c.breaker.step(time.Now())
		if wait = jitter(c.db.PollInterval); c.membership.balancer.standsBy() {
			if c.loop.once {
				c.pass.awaitOthers(time.Now())
			}
			continue
		}
		began := time.Now()
		cl, err := c.claim(ctx)
		if c.metrics.polled(); cl == nil {
			continue
		}
		c.health.note("claim", err)
		atOnce, done := false, true
		if err == nil {
			failures.reset()
			atOnce, done = c.pace.after(cl, time.Since(began))
			wait = c.pace.pollInterval()
		}
		switch {
		case c.loop.once && done && err == nil && (c.breaker.awaitsTry() || c.records.busy()):
			wait = min(wait, eagerPoll)
		case c.loop.once && done && err == nil && c.passedOver(ctx, began):
			c.pass.awaitOthers(time.Now())
			wait = min(wait, countEvery)
		case c.loop.once && done:
			c.attend(ctx, 0, func() bool { return !c.maintenance.running })
			return complete, err
		case err != nil:
			// A claim that failed after it published causes duplicates, so it is repeated less often.
			if wait = failures.next(); cl.claimed == 0 {
				wait = min(wait, resumeWithin)
			}
		case atOnce:
			wait = 0
		}
		for d := range c.breaker.open {
			wait = min(wait, max(time.Until(d.judge.Until()), 0))
		}
	}
	return interrupted, nil
}

// passedOver reports whether events are pending that the last claim should have taken. A claim
// skips locked rows, and their holder may never deliver them.
func (c *competitor) passedOver(ctx context.Context, began time.Time) bool {
	if len(c.events.obstacles()) > 0 {
		return false
	}
	r, err := finalReport(ctx, c.db.Store)
	writtenSince := r.OldestPendingSeconds > 0 && r.OldestPendingSeconds <= time.Since(began).Seconds()
	return err == nil && r.PendingEvents > r.HeldEvents && !writtenSince
}

// claimTimeout is the full time for each step of a claim in the database. A store may allow less.
const claimTimeout = time.Minute

// claim makes one claim. It returns nil if the lease does not allow one.
func (c *competitor) claim(ctx context.Context) (*claim, error) {
	cl, start := &claim{c: c, sparing: c.pace.sparing}, time.Now()
	ctx = silence.WithServer(c.share.limit(ctx), c.loop.timeouts.limit(claimTimeout, start))
	defer func() { c.loop.timeouts.returned(start, time.Since(start)-cl.publishing) }()
	peeking, cancel := silence.Bound(ctx, claimTimeout)
	defer cancel()
	peek, err := c.db.Store.Fetch(peeking, FetchQuery{Peek: true, Rows: 1, Bytes: 1})
	if err != nil {
		c.passing = 0
		return cl, err
	}
	if !c.admitted() { // the peek may have outlasted the lease
		return nil, nil //nolint:nilnil // no claim is no error
	}
	c.connection.noteClock(peek.Now, time.Now())
	c.records.read(peek.Paused)
	c.events.pausesRead(peek.Paused)
	err = cl.run(ctx)
	if c.expired = cl.expired; err == nil {
		pausing, cancel := silence.Bound(ctx, claimTimeout)
		defer cancel()
		err = c.pauses.takeRequested()(pausing)
	}
	if !cl.full || len(cl.delivered) > 0 {
		c.passing = 0
	} else if cl.deferred {
		c.passing += time.Since(start)
	}
	if c.rows = min(2*c.rows, c.db.Batch); cl.bytes >= c.share.budget { // lock no more rows than fit in memory
		c.rows = max(1, int(int64(cl.claimed)*c.share.budget/cl.bytes))
	}
	return cl, err
}

// attend looks after the lease and the housekeeping until the wait is over and ready reports
// true. It reports false if ctx ended first.
func (c *competitor) attend(ctx context.Context, wait time.Duration, ready func() bool) bool {
	for until := time.Now().Add(wait); ctx.Err() == nil; c.loop.await(ctx.Done()) {
		c.loop.finishReturned()
		now := c.loop.beginStep()
		c.refresher.step(now)
		c.membership.step(now)
		c.maintenance.stepHousekeeping(now)
		c.pass.step(now)
		c.events.betweenClaims()
		c.records.step(now)
		if c.loop.reached(until, now) && ready() {
			return true
		}
	}
	return false
}

// admitted reports whether this relay may claim. Once its lease has expired, relays of another
// mode may have joined.
func (c *competitor) admitted() bool {
	return c.membership.leaser == nil || time.Now().Before(c.membership.goodUntil)
}

// introduced reports whether joining has succeeded or failed. Joining includes asking for the
// lanes, from which a store can tell later that a relay was here.
func (c *competitor) introduced() bool {
	m := c.membership
	return m.err != nil || c.admitted() && (m.serves() || !m.busy || time.Since(c.loop.started) > c.cfg.Lease)
}
