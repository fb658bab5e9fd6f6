package app

import (
	"fmt"
	"strings"
)

// PausedLine lists the first pauses.
func PausedLine(paused []string) string {
	const firstPauses = 3
	const most = 2 * firstPauses
	if len(paused) <= most {
		return strings.Join(paused, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(paused[:firstPauses], ", "), len(paused)-firstPauses)
}

// WithHint puts a hint, if there is one, on the line of its problem.
func WithHint(problem, hint string) string {
	if hint == "" {
		return problem
	}
	return problem + " (hint: " + hint + ")"
}

// BranchColumn is where a table has its branches: after the topics.
const BranchColumn = "BRANCH"
