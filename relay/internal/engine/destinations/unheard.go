package destinations

import (
	"log/slog"
	"time"
)

// A route can have a destination for each of thousands of devices, most of which are away. Those
// without a subscriber share one budget of probes and of log lines.
const (
	// unheardProbeGap is what each open circuit adds to the pause of such a destination.
	unheardProbeGap = 10 * time.Millisecond
	// unheardLines is how many warnings they get in a minute.
	unheardLines = 10
)

// unheardBudget counts the warnings of the present minute.
type unheardBudget struct {
	since time.Time
	lines int
}

// mayLog reports whether another warning fits, and says so once if it does not.
func (u *unheardBudget) mayLog(log *slog.Logger, now time.Time) bool {
	if now.Sub(u.since) >= time.Minute {
		*u = unheardBudget{since: now}
	}
	u.lines++
	if u.lines == unheardLines+1 {
		log.Warn("further destinations have no subscriber", "hint", `"postrider status" lists them`)
	}
	return u.lines <= unheardLines
}
