package relay

import (
	"sync/atomic"
	"time"
)

// metrics owns the counters and histograms of one database. They are atomic, because Status
// reads them from outside the loop. Both claim modes report through the same methods.
type metrics struct {
	relayDelivered *atomic.Int64 // the total of all databases

	delivered, failed, dead, held, missed, attempts atomic.Int64
	fetches, settles, wakeups, kept, historyLost    atomic.Int64
	lanesMoved, leaseLosses, tailed, tailStarts     atomic.Int64
	lastSettle, lastFetch                           atomic.Int64 // Unix nanoseconds
	publishTime, fetchTime, settleTime, commitToAck Histogram
	tally, drops                                    tally
	dropped, split                                  atomic.Int64
	drains                                          drainClock
}

// fetched records a fetch, or the part of a claim that reads rows.
func (m *metrics) fetched(took time.Duration) {
	m.fetches.Add(1)
	m.fetchTime.Observe(took)
	m.polled()
}

// polled records that the relay has just tried to read its outbox.
func (m *metrics) polled() { m.lastFetch.Store(time.Now().UnixNano()) }

// published records the results of a batch. now is the time by the database's clock, which
// dated the rows.
func (m *metrics) published(items []*item, errs []error, took time.Duration, now time.Time) {
	var sent, failed int64
	for i, err := range errs {
		switch {
		case err == nil:
			sent++
			m.commitToAck.Observe(max(0, now.Sub(items[i].row.Queued)))
		case !postponed(err):
			sent++
			failed++
		}
	}
	m.publishTime.Observe(took)
	m.attempts.Add(sent)
	m.failed.Add(failed)
}

// settled records an attempt to write outcomes.
func (m *metrics) settled(o *outcomes, result Settled, err error, took time.Duration) {
	m.settles.Add(1)
	m.settleTime.Observe(took)
	if err != nil {
		return
	}
	sent, dropped := o.sentAndDropped()
	m.drains.left(o.delivered)
	m.delivered.Add(int64(len(sent)))
	m.relayDelivered.Add(int64(len(sent)))
	m.tally.add(len(sent), func(i int) *Row { return &sent[i].row })
	if len(dropped) > 0 {
		m.dropped.Add(int64(len(dropped)))
		m.drops.add(len(dropped), func(i int) *Row { return &Row{Key: dropped[i].row.Key} })
	}
	for i := range o.marks {
		if held := o.marks[i].Held; held == HeldRetry || held == HeldBlocked {
			m.held.Add(1)
		}
	}
	m.held.Add(int64(result.postponed))
	m.dead.Add(int64(len(o.dead) - result.postponed))
	m.missed.Add(int64(result.Missed))
	if result.History != nil {
		m.historyLost.Add(1)
	}
	m.lastSettle.Store(time.Now().UnixNano())
}

// finished is the number of rows that have left the outbox for good.
func (m *metrics) finished() int64 { return m.delivered.Load() + m.dropped.Load() + m.dead.Load() }

func (m *metrics) describe(d *DatabaseStatus) {
	d.Counts = Counts{
		Delivered: m.delivered.Load(), Failed: m.failed.Load(), Dead: m.dead.Load(),
		Held: m.held.Load(), Missed: m.missed.Load(), Fetches: m.fetches.Load(), Settles: m.settles.Load(),
		Wakeups: m.wakeups.Load(), Kept: m.kept.Load(), LanesMoved: m.lanesMoved.Load(),
		LeaseLosses: m.leaseLosses.Load(), HistoryLost: m.historyLost.Load(), Attempts: m.attempts.Load(),
		Tailed: m.tailed.Load(), TailStarts: m.tailStarts.Load(), Dropped: m.dropped.Load(), Split: m.split.Load(),
	}
	d.Delivered = m.tally.counts()
	for _, c := range m.drops.counts() {
		d.Dropped = append(d.Dropped, DropCount{Topic: c.Topic, Branch: c.Branch, Count: c.Count})
	}
	d.PublishSeconds, d.FetchSeconds = m.publishTime.Snapshot(), m.fetchTime.Snapshot()
	d.SettleSeconds, d.CommitToAckSeconds = m.settleTime.Snapshot(), m.commitToAck.Snapshot()
	if n := m.lastSettle.Load(); n != 0 {
		d.LastSettle = time.Unix(0, n)
	}
	if n := m.lastFetch.Load(); n != 0 {
		d.LastFetch, d.Reached = time.Unix(0, n), true
	}
}
