package state

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// Destination is a failure domain: a subject, a queue or a URL of one broker. The router
// creates it. Each of its embedded parts belongs to one component.
type Destination struct {
	ID         string // its key in router.destinations
	Name       string
	Branch     string // whose copies it gets, if any
	BrokerName string
	Outlet     *Outlet
	LastTopic  *Topic // the last topic that was routed to it
	Dynamic    bool   // its topic has other destinations too, so a fetch cannot exclude it
	Private    bool   // its name may contain a key
	Fixed      bool   // it is the only destination of a known topic

	backlog              // the buffer's
	circuit              // the breaker's
	Load      admit.Load // the dispatcher's
	Ramp      Ramp       // the slow start's
	InTurn    bool       // the rotation's: it is in outlet.waiting
	Evicted   bool       // the evictor's: fetches leave its topics out
	Allowance int        // the evictor's: the rows that it may keep, when that was last computed
	Sizer     admit.Sizer
	Pace      admit.RetryPace
	Window    admit.Window // only of a [Queuer]
	Splitter  admit.Splitter
}

func (d *Destination) FullName() string { return d.BrokerName + "/" + d.Name }

// Idle reports whether nothing is known about a destination that must be remembered.
func (d *Destination) Idle() bool {
	return d.Load.Batches == 0 && d.Queued == 0 && !d.InTurn && !d.Evicted && d.Judge.Idle(time.Now())
}

// Excludable reports whether fetches may leave a destination's topics out. That must hide no row
// that could be sent: none of another destination, none behind busy keys, and none for a free slot
// of a [Queuer].
func (d *Destination) Excludable() bool {
	return !d.Dynamic && !d.HasBusyKeys() && (!d.Outlet.PerEvent() || d.Unproven() || len(d.Ready) > 0)
}

// busyDepth is the waiting rows for each ready key from which the keys of a destination count as busy.
const busyDepth = 3

// HasBusyKeys reports whether the backlog of a slow destination consists of long keys. Fetches would
// bring the same keys again and again, and none that lies behind them.
func (d *Destination) HasBusyKeys() bool {
	return d.Flow.Slow() && !d.Unproven() && d.Queued >= busyDepth*d.ReadyKeys()
}

// Unproven reports whether a destination has not answered yet, or not since it failed.
func (d *Destination) Unproven() bool { return !d.IsClosed() || d.Sizer.Size() == 0 }

// NextRequest returns from when a [Queuer] may get another request. It reports false if one must
// return first. single says that requests should go one at a time, unless they are slow.
func (d *Destination) NextRequest(single bool) (at time.Time, ok bool) {
	return d.Window.NextStart(d.Load.Batches, single), d.Load.Batches < d.Outlet.Concurrency
}

// Contended reports whether retries would take places that first attempts want. The destinations
// of a [Queuer] may share their places, as the URLs of one host do.
func (d *Destination) Contended(now time.Time) bool {
	return len(d.Ready) > 0 || d.Load.Contended(now) || d.Outlet.PerEvent() && d.Outlet.BrokerLoad.Contended(now)
}

// Start counts a batch that begins.
func (d *Destination) Start(retries bool, now time.Time) {
	d.Load.Start(retries, now)
	d.Window.Start(now)
}

// LearnRequest takes the result of a request to a [Queuer]. While first tries are sent, only their
// failures show an overload. Retries get every other place of a small window, and would keep it small.
func (d *Destination) LearnRequest(err error, retry bool, took time.Duration) {
	if errclass.Postponed(err) || !d.IsClosed() {
		return
	}
	if err == nil || errclass.Refused(err) || d.Judge.FailuresLast() {
		d.Window.Answered(took, d.Outlet.Concurrency)
	} else if !retry || !d.Load.Contended(time.Now()) {
		d.Window.Failed()
	}
}

// SearchRounds ends a search after about a minute if the errors themselves say that the receiver
// is unavailable. A search costs writes, and that is then almost certainly so.
const SearchRounds = 10

// WorthSearching reports whether to look for events that pass behind those that were read. A
// receiver can fail for more consecutive events than one read shows, and then seems to be down.
func (d *Destination) WorthSearching() bool {
	cause := d.Judge.Cause()
	doubtful := errclass.IsAmbiguous(cause) || !d.Judge.Asked() && d.Judge.Pauses() <= SearchRounds
	return doubtful && !d.Hangs() && !d.IsClosed()
}

// WorthHolding is worthSearching where relays share lanes. A fetch shows far more than a competing
// claim, and held rows drain slowly, so a plain outage of a broker that takes batches holds none.
func (d *Destination) WorthHolding() bool {
	return d.WorthSearching() && (d.Outlet.PerEvent() || errclass.IsAmbiguous(d.Judge.Cause()))
}

// PassedOver is the mark of an event that a search leaves behind until after the next probes.
func (d *Destination) PassedOver(it *Item) driver.Mark {
	cause := d.Judge.Cause()
	if ShowsFailure(&it.Row) {
		cause = nil
	}
	return Deferred(it, max(time.Until(d.Judge.Until()), 0)+backoff.FirstRetry, cause)
}

// Outlet is what a batch is sent to: one destination, or all destinations of a [Mixer].
type Outlet struct {
	Broker driver.Broker
	Query  string // that resolves the payloads of its events
	// Concurrency is that of a [Queuer], and 0 for other brokers.
	Concurrency int

	outletTurn // the rotation's
	OutletLoad // the dispatcher's
}

// PerEvent reports whether each batch holds one event, so that its result waits for no other.
func (o *Outlet) PerEvent() bool { return o.Concurrency > 0 }

// circuit is the breaker's part of a destination.
type circuit struct {
	Judge    judge.Judge[EventRef]
	Outage   lanes.Probe
	Accepted time.Time // when it last accepted an event
	CauseLog causeLog
	Probed   driver.RowID // the highest that has failed in the current outage
	Warned   time.Time    // when the log last said that some events fail
	Resumed  time.Time    // when an operator last ended its pause
}

func (c *circuit) IsClosed() bool { return c.Judge.State() == judge.Closed }

func (c *circuit) IsOpen() bool { return c.Judge.State() == judge.Open }

func (c *circuit) IsHalfOpen() bool { return c.Judge.State() == judge.HalfOpen }

// IsDown reports whether operators are told of an outage. A circuit stays half-open if its events
// were cancelled, so a destination stops counting once a recovery probe has met no failure.
func (c *circuit) IsDown() bool { return c.IsOpen() || c.IsHalfOpen() && !c.Outage.Recovered() }

// FailedAgain reports whether a destination has also failed when it was probed.
func (c *circuit) FailedAgain() bool { return c.Judge.Pauses() > 1 }

func (c *circuit) Hangs() bool { return errors.Is(c.Judge.Cause(), context.DeadlineExceeded) }

// WorthWaiting reports whether a Drain waits for a circuit: only for its first short pauses.
func (c *circuit) WorthWaiting() bool {
	return c.IsOpen() && c.Judge.Pauses() <= DrainTries && time.Until(c.Judge.Until()) < DrainWait
}

// DrainTries is how often a Drain retries a destination or an event that fails without a refusal.
const DrainTries = 3

// DrainWait bounds the pause, or the Retry-After of an event, for which a Drain waits.
const DrainWait = 2 * time.Second

// backlog is the buffer's part of a destination.
type backlog struct {
	Ready   []*Queue // the keys that may be sent, oldest first
	Retries []*Queue // the same, for keys whose first event has failed before
	Queued  int      // the rows that wait for the destination
	Flow    admit.Flow
}

// Line returns the retries or the other ready keys.
func (l *backlog) Line(retries bool) []*Queue {
	if retries {
		return l.Retries
	}
	return l.Ready
}

func (l *backlog) ReadyKeys() int { return len(l.Ready) + len(l.Retries) }

// outletTurn is the rotation's part of an outlet.
type outletTurn struct {
	Waiting []*Destination
	Active  bool // it is in rotation.outlets
}

// Ramp is the slow start's part of a destination.
type Ramp struct {
	Round    int
	Size     int
	Began    time.Time
	Batches  int
	Settling bool // the outcomes of its last batch have not committed
}

// StuckAfter is how long a destination's batches may be in flight before it counts as stuck.
const StuckAfter = admit.Silence

// OutletLoad is the dispatcher's part of an outlet.
type OutletLoad struct {
	Batches int
	Retries int           // those of them that hold retries
	Took    time.Duration // its last batch

	BrokerLoad *admit.Load // shared by all outlets of its broker
}
