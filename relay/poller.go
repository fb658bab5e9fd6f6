package relay

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/pace"
)

// poller owns the time of the next fetch.
//
// A fetch is due at once after a full fetch, after a wake-up notification, and when lanes
// were gained. Otherwise it is due after a delay. The delay starts at a millisecond after a
// fetch that brought rows, and doubles with each empty fetch, up to poll_interval. If the
// store sends notifications, an idle poller waits for one instead (doorbell.go). A busy
// poller spaces its fetches by the linger time (arrivals.go). Except in a backlog, a fetch also
// waits for the read budget (readbudget.go).
type poller struct {
	*env
	doorbell *doorbell
	budget   *readBudget
	arrivals arrivals // of the whole outbox, estimated from this relay's part

	soon      bool // fetch as soon as the buffer has room
	budgeted  bool // that fetch must also wait for the read budget
	backlog   bool // the last fetch was full
	notified  bool
	answering bool // the last fetch followed a notification
	nextFetch time.Time
	delay     time.Duration
	dueAt     time.Time // when the next retry or scheduled row is due; zero if none waits
	lastFull  time.Time // when the last fetch that was not a peek was sent
	failures  backoff
}

const (
	// firstDelay is the shortest time from one fetch to the next.
	firstDelay = 500 * time.Microsecond
	// busyDelay is the longest time between the fetches of a busy relay without a linger time.
	busyDelay = 4 * time.Millisecond
	// fullEvery is the least time between two full fetches while rows arrive steadily. Up to three relays share that rate.
	fullEvery = 100 * time.Millisecond
	peekRows  = 256
	// From manyDue due keys on, the next retries gather for a full fetch instead of causing one each.
	manyDue = 8
)

func newPoller(e *env, m *membership) *poller {
	p := &poller{env: e, budget: &readBudget{env: e, membership: m}, doorbell: &doorbell{env: e, signal: make(chan struct{}, 1)}}
	p.reset()
	return p
}

func (p *poller) reset() {
	*p = poller{
		env: p.env, doorbell: p.doorbell, budget: p.budget, arrivals: p.arrivals, soon: true,
		failures: resumeBackoff(),
	}
	p.budget.reset()
	p.doorbell.wake()
}

func (p *poller) fetchSoon()          { p.soon, p.budgeted = true, false }
func (p *poller) fetchBy(t time.Time) { p.nextFetch = earliest(p.nextFetch, t) }

// fetchWithinBudget is fetchSoon for causes that can recur with every fetch.
func (p *poller) fetchWithinBudget() { p.soon, p.budgeted = true, !p.urgent() }

// urgent reports whether the next fetch waits for nothing but room in the buffer.
func (p *poller) urgent() bool { return p.soon && !p.budgeted }

// listen keeps a connection for notifications until ctx ends, and then closes the returned channel.
func (p *poller) listen(ctx context.Context) <-chan struct{} {
	return p.doorbell.listen(ctx, func() { p.nextFetch = time.Now() }) // for the notifications that were missed
}

// notify is told of a wake-up notification.
func (p *poller) notify() {
	p.metrics.wakeups.Add(1)
	p.notified = true
}

// keepArmed keeps notifications switched on during a long sleep. If that fails, polling resumes.
func (p *poller) keepArmed(now time.Time) {
	p.doorbell.extend(now, func() { p.delay, p.nextFetch = firstDelay, time.Now().Add(firstDelay) })
}

// due reports whether a fetch is due. If it is not, the loop wakes when it is. A sleeping relay
// answers a notification at once and pays afterwards, because writers notify until it does.
func (p *poller) due(now time.Time) bool {
	return p.urgent() || p.notified && p.doorbell.asleep || (p.soon || p.notified || p.loop.reached(p.nextFetch, now)) && p.budget.allows(now)
}

// beginFetch completes the query of a fetch that is about to be sent.
func (p *poller) beginFetch(q *FetchQuery, now time.Time) {
	if p.doorbell.listening && !p.staysAwake(now) && !p.backlog {
		q.Arm = armFor
	}
	// A relay that is awake answers late, when another may have armed the store again.
	q.Disarm = p.notified && (p.doorbell.asleep || p.budget.relays() == 1)
	p.beginQuery(q, now)
	p.answering, p.notified = p.notified, false
	p.doorbell.wake()
}

// beginQuery turns a query into a peek where that is enough. A peek asks for rows alone. A
// full fetch also tells what is held or scheduled, and costs the database about twice as
// much. A peek is enough while rows arrive steadily, and right after a notification.
// Notifications that keep coming do not put off a full fetch for more than poll_interval.
func (p *poller) beginQuery(q *FetchQuery, now time.Time) {
	steady := q.Arm == 0 && now.Sub(p.lastFull) < p.budget.fullSpacing() && (p.dueAt.IsZero() || now.Before(p.dueAt))
	woken := p.notified && (p.doorbell.asleep || now.Sub(p.lastFull) < p.db.PollInterval)
	if !p.loop.once && !p.soon && (woken || steady) {
		q.Peek, q.Arm, q.Rows = true, 0, min(q.Rows, peekRows)
	} else {
		p.lastFull = now
	}
	p.soon = false
}

// takeNotification consumes a notification from the log.
func (p *poller) takeNotification() {
	if p.notified {
		p.delay = 0 // if a fetch does not see the row yet, the next follows soon
	}
	p.notified = false
}

// failed delays the next fetch after an error.
func (p *poller) failed(now time.Time) { p.nextFetch = now.Add(p.failures.next()) }

// fetched sets the time of the next fetch. taken is the number of rows that entered the
// buffer, and dropped says that a later fetch must bring some rows again.
func (p *poller) fetched(v *view, f Fetched, taken int, dropped bool, now time.Time) {
	p.failures.reset()
	p.arrivals.add(taken*p.budget.relays(), now)
	spacing := p.spacing(now)
	p.backlog = f.More && taken > 0
	if discarded := dropped && taken == 0; !p.backlog && !discarded { // its rows have waited once already
		p.budget.charge(f, v.query.Peek, v.sent, now)
	}
	if taken > 0 {
		p.arrivals.pauseUntil(p.budget.spent.Next())
	}
	switch {
	case p.backlog:
		p.fetchSoon()
	case spacing > 0 && !dropped:
		p.delay = max(spacing-now.Sub(v.sent), firstDelay)
	case taken > 0:
		p.delay = p.gatherDelay(now)
		if p.delay <= time.Millisecond && p.expectsRow(now) {
			p.delay = max(p.delay-now.Sub(v.sent), 0) // rows have also gathered during the fetch
		}
	case dropped: // what held the rows back is about to commit: fetch soon, but do not spin
		p.delay = max(min(p.delay, 5*time.Millisecond), 2*firstDelay)
	case p.expectsRow(now):
		p.delay = max(p.gatherDelay(now)/2-now.Sub(v.sent), 0)
	case p.answering && p.budget.relays() > 1: // the row was another relay's, which may stay awake and not arm again
		p.delay = min(max(min(p.budget.linger(), pace.Linger)-now.Sub(v.sent), firstDelay), p.db.PollInterval)
	default:
		p.delay = min(max(2*p.delay, firstDelay), p.db.PollInterval)
	}
	delay := p.delay
	if f.Armed && taken == 0 && !dropped {
		p.doorbell.sleep(now)
		delay = p.db.PollInterval
	} else if taken == 0 && spacing == 0 && p.staysAwake(now) {
		delay = min(delay, busyDelay)
	}
	if !v.query.Peek { // a peek does not tell what is due next
		p.dueAt = time.Time{}
		if next := min(f.Next, time.Hour); next > 0 {
			if len(f.Due) >= manyDue {
				next = max(next, fullEvery)
			}
			p.dueAt = now.Add(next)
		}
	}
	if !p.dueAt.IsZero() {
		delay = max(min(delay, p.dueAt.Sub(now)), 0)
	}
	p.nextFetch = now.Add(jitter(delay))
}

// streamed is told of a read of the log stream. next is as [Fetched].Next.
func (p *poller) streamed(taken int, next time.Duration, now time.Time) {
	if due := now.Add(next); next > 0 && (p.dueAt.IsZero() || due.Before(p.dueAt)) {
		p.dueAt = due
		p.fetchBy(due)
	}
	p.arrivals.add(taken*p.budget.relays(), now)
}

// beginSweep is told of a fetch beside the log stream. It counts as a sweep only if it succeeds.
func (p *poller) beginSweep() { p.soon = false }

// swept counts the sweep interval from now.
func (p *poller) swept(now time.Time) { p.lastFull = now }

// waitForSweep delays the next fetch until the sweep, or until a row is due.
func (p *poller) waitForSweep() {
	p.nextFetch = p.lastFull.Add(p.db.SweepInterval)
	if !p.dueAt.IsZero() {
		p.fetchBy(p.dueAt)
	}
}

// spacing is the time between two reads that the linger time asks for now, or 0.
func (p *poller) spacing(now time.Time) time.Duration {
	if p.loop.once || !p.arrivals.busy(now) {
		return 0
	}
	return min(p.budget.gather(p.arrivals.rate(now)), p.db.PollInterval)
}

// gatherDelay is the delay after a fetch that brought rows, where reads are not spaced. It is
// 1 ms up to 1,000 rows a second, and busyDelay from 4,000 on.
func (p *poller) gatherDelay(now time.Time) time.Duration {
	return min(max(time.Duration(p.arrivals.rate(now))*time.Microsecond, time.Millisecond), busyDelay, p.db.PollInterval)
}

// expectsRow reports whether rows arrive less than busyDelay apart, the last one included.
// Notifications are off at that rate, so a back-off would add to the next row's latency.
func (p *poller) expectsRow(now time.Time) bool {
	return p.doorbell.listening && now.Sub(p.arrivals.last) < busyDelay && p.arrivals.rate(now) > int(time.Second/busyDelay)
}

// staysAwake reports whether rows arrive too fast to sleep between them. Otherwise every
// other commit would send a notification.
func (p *poller) staysAwake(now time.Time) bool {
	return p.doorbell.listening && p.arrivals.busy(now)
}

// jitter shortens d by up to a fifth, so that relays do not poll in lockstep and no wait is
// longer than configured.
func jitter(d time.Duration) time.Duration {
	if d < 10*time.Millisecond {
		return d
	}
	return d - rand.N(d/5)
}
