package poll

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/pace"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
)

// Poller owns the time of the next fetch. It follows package cadence, and adds what cuts a wait
// short: a request of another component, a notification (doorbell.go), and a row that falls due.
// Except in a backlog, a fetch also waits for the read budget (readbudget.go).
type Poller struct {
	*env.Env
	Doorbell *Doorbell
	Budget   *readBudget
	Pacer    cadence.Pacer // counts the rows of the whole outbox, estimated from this relay's part

	Soon      bool // fetch as soon as the buffer has room
	budgeted  bool // that fetch must also wait for the read budget
	cut       bool // the last fetch has left rows in the table
	Backlog   bool // it was cut, and some of its rows entered the buffer
	Notified  bool
	NextFetch time.Time
	dueAt     time.Time // when the next retry or scheduled row is due; zero if none waits
	lastFull  time.Time // when the last fetch that was not a peek was sent
	failures  backoff.Backoff
}

const (
	// fullEvery is the least time between two full fetches while rows arrive steadily.
	fullEvery = 100 * time.Millisecond
	peekRows  = 256
	// From manyDue due keys on, the next retries gather for a full fetch instead of causing one each.
	manyDue = 8
)

func NewPoller(e *env.Env, m *membership.Membership) *Poller {
	p := &Poller{
		Env: e, Budget: &readBudget{Env: e, membership: m}, Doorbell: &Doorbell{Env: e, Signal: make(chan struct{}, 1)},
		Pacer: cadence.Pacer{Linger: max(cmp.Or(e.DB.Linger, pace.Linger), 0), Poll: e.DB.PollInterval},
	}
	p.Reset()
	return p
}

func (p *Poller) Reset() {
	*p = Poller{
		Env: p.Env, Doorbell: p.Doorbell, Budget: p.Budget, Pacer: p.Pacer, Soon: true,
		failures: env.ResumeBackoff(),
	}
	p.Budget.reset()
	p.Doorbell.Wake()
	p.Saw(0, time.Now())
}

// Saw records a sign of life in the outbox.
func (p *Poller) Saw(rows int, now time.Time) {
	p.Pacer.Saw(rows*p.Budget.Relays(), now, p.Budget.Spent.Next())
}

func (p *Poller) FetchSoon() { p.Soon, p.budgeted = true, false }

func (p *Poller) FetchBy(t time.Time) { p.NextFetch = backoff.Earliest(p.NextFetch, t) }

// FetchWithinBudget is fetchSoon for causes that can recur with every fetch.
func (p *Poller) FetchWithinBudget() { p.Soon, p.budgeted = true, !p.Urgent() }

// Urgent reports whether the next fetch waits for nothing but room in the buffer.
func (p *Poller) Urgent() bool { return p.Soon && !p.budgeted }

// Listen keeps a connection for notifications until ctx ends, and then closes the returned channel.
func (p *Poller) Listen(ctx context.Context) <-chan struct{} {
	return p.Doorbell.listen(ctx, func() { p.NextFetch = time.Now() }) // for the notifications that were missed
}

// Notify is told of a wake-up notification.
func (p *Poller) Notify() {
	p.Metrics.Wakeups.Add(1)
	p.Notified = true
}

// KeepArmed keeps notifications switched on during a long sleep. If that fails, polling resumes.
func (p *Poller) KeepArmed(now time.Time) {
	p.Doorbell.extend(now, func() { p.Saw(0, now); p.NextFetch = now })
}

// Due reports whether a fetch is due. If it is not, the loop wakes when it is. A sleeping relay
// answers a notification at once and pays afterwards, because writers notify until it does.
func (p *Poller) Due(now time.Time) bool {
	return p.Urgent() || p.Notified && p.Doorbell.asleep || (p.Soon || p.Notified || p.Loop.Reached(p.NextFetch, now)) && p.Budget.Allows(now)
}

// BeginFetch completes the query of a fetch that is about to be sent.
func (p *Poller) BeginFetch(q *driver.FetchQuery, now time.Time) {
	if p.Doorbell.listening && !p.Pacer.Busy(now) && !p.Backlog {
		q.Arm = armFor
	}
	q.Disarm = p.Notified
	if p.Notified && p.Budget.Relays() > 1 {
		// The row may be another relay's. If this relay was awake, it answers late, when the other
		// may have armed the store again. The other may also stay awake, so this one arms the store
		// itself, after a linger time in which all have answered.
		q.Disarm = p.Doorbell.asleep
		p.Pacer.Saw(0, now.Add(-pace.Linger), time.Time{})
	}
	p.BeginQuery(q, now)
	p.Notified = false
	p.Doorbell.Wake()
}

// BeginQuery turns a query into a peek where that is enough. A peek asks for rows alone. A
// full fetch also tells what is held or scheduled, and costs the database about twice as
// much. A peek is enough while rows arrive steadily, and right after a notification.
// A full fetch follows a cut one, or peeks would mark a busy key's backlog a few rows at a time.
// Notifications that keep coming do not put off a full fetch for more than poll_interval.
func (p *Poller) BeginQuery(q *driver.FetchQuery, now time.Time) {
	steady := q.Arm == 0 && now.Sub(p.lastFull) < p.Budget.fullSpacing() && (p.dueAt.IsZero() || now.Before(p.dueAt))
	woken := p.Notified && (p.Doorbell.asleep || now.Sub(p.lastFull) < p.DB.PollInterval)
	if !p.Loop.Once && !p.Soon && !p.cut && (woken || steady) {
		q.Peek, q.Arm, q.Rows = true, 0, min(q.Rows, peekRows)
	} else {
		p.lastFull = now
	}
	p.Soon = false
}

// TakeNotification consumes a notification from the log.
func (p *Poller) TakeNotification(now time.Time) {
	if p.Notified {
		p.Saw(0, now) // if a fetch does not see the row yet, the next follows soon
	}
	p.Notified = false
}

// Failed delays the next fetch after an error.
func (p *Poller) Failed(now time.Time) { p.NextFetch = now.Add(p.failures.Next()) }

// Fetched sets the time of the next fetch. taken is the number of rows that entered the
// buffer, and dropped says that a later fetch must bring some rows again.
func (p *Poller) Fetched(q driver.FetchQuery, sent time.Time, f driver.Fetched, taken int, dropped bool, now time.Time) {
	p.failures.Reset()
	p.Doorbell.fetched(q, f)
	p.cut, p.Backlog = f.More, f.More && taken > 0
	if p.Backlog {
		p.FetchSoon()
	} else if taken > 0 || !dropped { // otherwise its rows have waited once already
		p.Budget.Charge(f, q.Peek, sent, now)
	}
	if taken > 0 || dropped {
		p.Saw(taken, now)
	} else if f.Armed {
		p.Doorbell.sleep(now)
	}
	if !q.Peek { // a peek does not tell what is due next
		p.dueAt = time.Time{}
		if next := min(f.Next, time.Hour); next > 0 {
			if len(f.Due) >= manyDue {
				next = max(next, fullEvery)
			}
			p.dueAt = now.Add(next)
		}
	}
	p.NextFetch = sent.Add(Jitter(p.Pacer.Wait(sent, p.Doorbell.asleep)))
	if !p.dueAt.IsZero() {
		p.FetchBy(p.dueAt)
	}
}

// Streamed is told of a read of the log stream. next is as [Fetched].Next.
func (p *Poller) Streamed(taken int, next time.Duration, now time.Time) {
	if due := now.Add(next); next > 0 && (p.dueAt.IsZero() || due.Before(p.dueAt)) {
		p.dueAt = due
		p.FetchBy(due)
	}
	if taken > 0 {
		p.Saw(taken, now)
	}
}

// BeginSweep is told of a fetch beside the log stream. It counts as a sweep only if it succeeds.
func (p *Poller) BeginSweep() { p.Soon = false }

// Swept counts the sweep interval from now.
func (p *Poller) Swept(now time.Time) { p.lastFull = now }

// WaitForSweep delays the next fetch until the sweep, or until a row is due.
func (p *Poller) WaitForSweep() {
	p.NextFetch = p.lastFull.Add(p.DB.SweepInterval)
	if !p.dueAt.IsZero() {
		p.FetchBy(p.dueAt)
	}
}

// Jitter shortens d by up to a fifth, so that relays do not poll in lockstep and no wait is
// longer than configured.
func Jitter(d time.Duration) time.Duration {
	if d < 10*time.Millisecond {
		return d
	}
	return d - rand.N(d/5)
}
