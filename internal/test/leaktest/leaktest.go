// Package leaktest fails a test binary that leaves goroutines behind. goleak alone
// gives them less than a second to end, which a busy machine does not always grant.
package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// patience is below the time after which most clients close an idle connection by
// themselves, so that one which was left open is still found.
const patience = 15 * time.Second

// Run runs the tests and returns the code to exit with.
func Run(m *testing.M) int {
	if code := m.Run(); code != 0 {
		return code
	}
	for end := time.Now().Add(patience); ; {
		last := time.Now().After(end)
		err := goleak.Find()
		if err == nil {
			return 0
		}
		if last {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
}
