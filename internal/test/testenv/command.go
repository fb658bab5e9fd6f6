//go:build unix

package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// Command returns the path of the postrider command, which is built from the checkout once for
// a run. It has no race detector, which would slow the relays until little happens concurrently.
func Command(t testing.TB) string {
	t.Helper()
	tier.CI(t)
	NeverCache(t)
	dir, err := artifact("command", func(dir string) error {
		out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", dir, "github.com/postrider/postrider/cmd/postrider").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatalf("build the command: %v", err)
	}
	return filepath.Join(dir, "postrider")
}

// NeverCache keeps "go test" from caching the result of t's package. Go does not see the files
// that a child process reads, and would repeat a pass after they have changed. It caches a
// result only if it finds the test binary's log of inputs, so NeverCache removes that log.
func NeverCache(t testing.TB) {
	t.Helper()
	if err := os.RemoveAll(flag.Lookup("test.testlogfile").Value.String()); err != nil {
		t.Fatal(err)
	}
}
