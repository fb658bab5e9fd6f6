package env

import (
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

// metrics owns the counters and histograms of one database. They are atomic, because Status
// reads them from outside the loop. Both claim modes report through the same methods.
type metrics struct {
	relayDelivered *atomic.Int64 // the total of all databases

	Delivered, failed, Dead, held, missed, attempts atomic.Int64
	Fetches, settles, Wakeups, Kept, HistoryLost    atomic.Int64
	LanesMoved, LeaseLosses, Tailed, TailStarts     atomic.Int64
	lastSettle, lastFetch                           atomic.Int64 // Unix nanoseconds
	publishTime, fetchTime, settleTime, CommitToAck driver.Histogram
	tally, drops                                    tally
	Dropped, Split                                  atomic.Int64
	Drains                                          drainClock
}

// Fetched records a fetch, or the part of a claim that reads rows.
func (m *metrics) Fetched(took time.Duration) {
	m.Fetches.Add(1)
	m.fetchTime.Observe(took)
	m.Polled()
}

// Polled records that the relay has just tried to read its outbox.
func (m *metrics) Polled() { m.lastFetch.Store(time.Now().UnixNano()) }

// Published records the results of a batch. now is the time by the database's clock, which
// dated the rows.
func (m *metrics) Published(items []*state.Item, errs []error, took time.Duration, now time.Time) {
	var sent, failed int64
	for i, err := range errs {
		switch {
		case err == nil:
			sent++
			m.CommitToAck.Observe(max(0, now.Sub(items[i].Row.Queued)))
		case !errclass.Postponed(err):
			sent++
			failed++
		}
	}
	m.publishTime.Observe(took)
	m.attempts.Add(sent)
	m.failed.Add(failed)
}

// Settled records an attempt to write outcomes.
func (m *metrics) Settled(o *state.Outcomes, result driver.Settled, postponed int, err error, took time.Duration) {
	m.settles.Add(1)
	m.settleTime.Observe(took)
	if err != nil {
		return
	}
	sent, dropped := o.SentAndDropped()
	m.Drains.left(o.Delivered)
	m.Delivered.Add(int64(len(sent)))
	m.relayDelivered.Add(int64(len(sent)))
	m.tally.add(len(sent), func(i int) *driver.Row { return &sent[i].Row })
	if len(dropped) > 0 {
		m.Dropped.Add(int64(len(dropped)))
		m.drops.add(len(dropped), func(i int) *driver.Row { return &driver.Row{Key: dropped[i].Row.Key} })
	}
	for i := range o.Marks {
		if held := o.Marks[i].Held; held == driver.HeldRetry || held == driver.HeldBlocked {
			m.held.Add(1)
		}
	}
	m.held.Add(int64(postponed))
	m.Dead.Add(int64(len(o.Dead) - postponed))
	m.missed.Add(int64(result.Missed))
	if result.History != nil {
		m.HistoryLost.Add(1)
	}
	m.lastSettle.Store(time.Now().UnixNano())
}

// Finished is the number of rows that have left the outbox for good.
func (m *metrics) Finished() int64 { return m.Delivered.Load() + m.Dropped.Load() + m.Dead.Load() }

func (m *metrics) Describe(d *spec.DatabaseStatus) {
	d.Counts = spec.Counts{
		Delivered: m.Delivered.Load(), Failed: m.failed.Load(), Dead: m.Dead.Load(),
		Held: m.held.Load(), Missed: m.missed.Load(), Fetches: m.Fetches.Load(), Settles: m.settles.Load(),
		Wakeups: m.Wakeups.Load(), Kept: m.Kept.Load(), LanesMoved: m.LanesMoved.Load(),
		LeaseLosses: m.LeaseLosses.Load(), HistoryLost: m.HistoryLost.Load(), Attempts: m.attempts.Load(),
		Tailed: m.Tailed.Load(), TailStarts: m.TailStarts.Load(), Dropped: m.Dropped.Load(), Split: m.Split.Load(),
	}
	d.Delivered = m.tally.counts()
	for _, c := range m.drops.counts() {
		d.Dropped = append(d.Dropped, spec.DropCount{Topic: c.Topic, Branch: c.Branch, Count: c.Count})
	}
	d.PublishSeconds, d.FetchSeconds = m.publishTime.Snapshot(), m.fetchTime.Snapshot()
	d.SettleSeconds, d.CommitToAckSeconds = m.settleTime.Snapshot(), m.CommitToAck.Snapshot()
	if n := m.lastSettle.Load(); n != 0 {
		d.LastSettle = time.Unix(0, n)
	}
	if n := m.lastFetch.Load(); n != 0 {
		d.LastFetch, d.Reached = time.Unix(0, n), true
	}
}
