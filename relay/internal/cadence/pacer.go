package cadence

import (
	"time"

	"github.com/postrider/postrider/internal/contract/pace"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/admit"
)

const (
	// Shortest is the least time from one read to the next, except in a backlog.
	Shortest = 500 * time.Microsecond
	// These keep a busy relay without a linger time from spinning, at high and at low rates.
	leastLinger = 3 * time.Millisecond
	readsPerRow = 5
)

// Pacer spaces the reads of one relay by the rate of its rows.
//
// While rows arrive steadily, reads come at a fixed interval, which lets rows gather. Otherwise the
// relay waits as long as the outbox has been quiet, so the waits double up to the poll interval. If
// the store will notify it, it waits the whole poll interval.
type Pacer struct {
	Linger time.Duration // 0 for none
	Poll   time.Duration

	rows       admit.Rate
	quietSince time.Time
}

// Saw records a sign of life, and the rows that came with it. nextLook is when the relay may read
// again. Until then it cannot tell whether the outbox is quiet.
func (p *Pacer) Saw(rows int, now, nextLook time.Time) {
	p.rows.Add(rows, now)
	p.quietSince = instant.Later(now, nextLook)
}

// Rate is the number of rows in the last second.
func (p *Pacer) Rate(now time.Time) int { return p.rows.PerSecond(now) }

// Busy reports whether rows arrive steadily. A busy relay asks for no notifications.
func (p *Pacer) Busy(now time.Time) bool {
	return now.Sub(p.quietSince) < pace.QuietTime && p.Rate(now) >= pace.BusyRows
}

// Gather is the time for which the linger setting lets rows gather now. It may be 0.
func (p *Pacer) Gather(now time.Time) time.Duration {
	if !p.Busy(now) {
		return 0
	}
	return min(pace.Gather(p.Linger, p.Rate(now)), p.Poll)
}

// Wait is the time from the start of a read to the start of the next. armed says that the store
// will notify the relay.
func (p *Pacer) Wait(start time.Time, armed bool) time.Duration {
	wait := start.Sub(p.quietSince)
	switch {
	case armed:
		wait = p.Poll
	case p.Busy(start):
		rate := p.Rate(start)
		wait = max(pace.Gather(max(p.Linger, leastLinger), rate), time.Second/time.Duration(readsPerRow*rate))
	}
	return min(max(wait, Shortest), p.Poll)
}
