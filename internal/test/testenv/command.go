//go:build unix

package testenv

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

// ReleasedCommand returns the path of the command of a commit in scripts/releases.txt. Its build
// takes minutes, so it stays in the user's cache.
func ReleasedCommand(t testing.TB, commit string) string {
	t.Helper()
	errNoCommit := errors.New("extract it")
	dir, err := fillOnce(inCache("releases", commit), func(dir string) error {
		root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
		if err != nil {
			return fmt.Errorf("%w: %w", errNoCommit, err)
		}
		source := t.TempDir()
		if out, err := exec.Command(filepath.Join(strings.TrimSpace(string(root)), "scripts", "extract.sh"), commit, source).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", errNoCommit, out)
		}
		build := exec.Command("go", "build", "-C", source, "-ldflags=-s -w", "-o", dir, "./cmd/postrider")
		build.Env = append(os.Environ(), "GOWORK="+filepath.Join(source, "go.work"))
		if out, err := build.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	if errors.Is(err, errNoCommit) {
		tier.Missing(t, "the commit "+commit, err.Error())
	} else if err != nil {
		t.Fatalf("build the command of %s: %v", commit, err)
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
