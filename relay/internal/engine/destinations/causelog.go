package destinations

import (
	"regexp"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// causeLog remembers which cause of an outage the log has, and decides when to log another.
type causeLog struct {
	logged string
	pause  time.Duration // it doubles with each change, because some causes differ in every answer
	next   time.Time
}

const longestCausePause = 5 * time.Minute

// volatile matches what differs between two failures of one cause: ids, times, ports and
// addresses. It leaves status codes.
var volatile = regexp.MustCompile(`[[:xdigit:]-]{8,}|\d[\d.:]{2,}\d|[\d.]+[µm]?s\b`)

func stableCause(err error) string { return volatile.ReplaceAllString(errclass.SafeError(err), "") }

// begin is told the cause with which an outage was logged.
func (l *causeLog) begin(err error) { *l = causeLog{logged: stableCause(err)} }

// changed reports whether to log err as the outage's new cause.
func (l *causeLog) changed(err error, now time.Time) bool {
	cause := stableCause(err)
	if cause == l.logged || now.Before(l.next) {
		return false
	}
	l.pause = min(max(2*l.pause, 5*time.Second), longestCausePause)
	l.logged, l.next = cause, now.Add(l.pause)
	return true
}
