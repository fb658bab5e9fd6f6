package membership

import (
	"strings"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/spec"
)

// WithRead appends how this relay reads to the lines of a renewal. The line is ASCII, so
// that no database encoding can fail the renewal. It shares the lease's column unreachable,
// because a new column would need a migration.
func WithRead(lines []string, state string) []string {
	if state == spec.ReadPoll {
		return lines
	}
	return append(lines, readMark+strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, state))
}

// CutRead takes apart the lines that a relay gave to [driver.Leaser].Renew: the destinations that it
// cannot reach, and how it reads, as DatabaseStatus.Read says it.
func CutRead(lines []string) (unreachable []string, read string) {
	lines, _ = selfreport.Detach(lines)
	if n := len(lines) - 1; n >= 0 && strings.HasPrefix(lines[n], readMark) {
		return lines[:n], lines[n][len(readMark):]
	}
	return lines, spec.ReadPoll
}

// readMark begins the line of a renewal that says how its relay reads.
const readMark = "="

// leaseOf returns how long the relay with this report may be silent. An older relay does not announce
// its lease. Unless it reports a short one, it has at least twice the publish timeout.
func leaseOf(report selfreport.Report, cfg *Settings) time.Duration {
	switch {
	case report.Fleet != nil:
		return time.Duration(report.Fleet.LeaseMillis) * time.Millisecond
	case report.ShortLease:
		return cfg.Lease
	}
	return 2 * cfg.PublishTimeout
}
