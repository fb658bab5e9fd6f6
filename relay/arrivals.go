package relay

import (
	"time"

	"github.com/postrider/postrider/internal/pace"
)

const (
	// A relay is busy while quietRows arrived in the last second, until quietTime passes
	// without a row.
	quietRows = pace.BusyRows
	quietTime = pace.QuietTime
)

// arrivals counts the rows of the last second.
type arrivals struct {
	rows  [10]int // by tenth of a second
	tenth int64
	last  time.Time
	// unseenUntil is when the read budget allows a fetch after the last row. Until then, the relay
	// cannot tell whether the outbox is quiet.
	unseenUntil time.Time
}

func (a *arrivals) add(rows int, now time.Time) {
	const slots = int64(len(a.rows))
	tenth := now.UnixMilli() / 100
	for gone := min(tenth-a.tenth, slots); gone > 0; gone-- {
		a.rows[(tenth-gone+1)%slots] = 0
	}
	a.tenth = tenth
	a.rows[tenth%slots] += rows
	if rows > 0 {
		a.last = now
	}
}

func (a *arrivals) rate(now time.Time) (sum int) {
	a.add(0, now)
	for _, n := range a.rows {
		sum += n
	}
	return sum
}

func (a *arrivals) pauseUntil(t time.Time) { a.unseenUntil = t }

// busy reports whether rows arrive steadily.
func (a *arrivals) busy(now time.Time) bool {
	return min(now.Sub(a.last), now.Sub(a.unseenUntil)) < quietTime && a.rate(now) >= quietRows
}
