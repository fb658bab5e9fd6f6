package selfreport

import "strings"

// WithRead appends how this relay reads to the lines of a renewal. The line is ASCII, so
// that no database encoding can fail the renewal. It shares the lease's column unreachable,
// because a new column would need a migration.
func WithRead(lines []string, state string) []string {
	if state == "poll" {
		return lines
	}
	return append(lines, readMark+strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, state))
}

// CutRead takes apart the lines that a relay gave to [storeapi.Leaser].Renew: the destinations that it
// cannot reach, and how it reads, as DatabaseStatus.Read says it.
func CutRead(lines []string) (unreachable []string, read string) {
	lines, _ = Detach(lines)
	if n := len(lines) - 1; n >= 0 && strings.HasPrefix(lines[n], readMark) {
		return lines[:n], lines[n][len(readMark):]
	}
	return lines, "poll"
}

// readMark begins the line of a renewal that says how its relay reads.
const readMark = "="
