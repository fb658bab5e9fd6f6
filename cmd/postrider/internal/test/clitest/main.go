//go:build unix

// Package clitest runs the command in tests, and gives them databases. The tests of package cli use
// it too, so it cannot import that package: each TestMain passes in the entry points.
package clitest

import (
	"context"
	"io"
	"os"
	"testing"

	"github.com/postrider/postrider/internal/test/leaktest"
)

// RunFunc is the type of cli.Run.
type RunFunc func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int

var entry RunFunc

// Main runs a package's tests with cli.Main and cli.Run. It lets the test binary stand in for the
// program, so that tests of signals have a process of their own without a build.
func Main(m *testing.M, main func(release, commit string) int, run RunFunc) {
	if os.Getenv("POSTRIDER_TEST_AS_PROGRAM") != "" {
		os.Exit(main("devel", ""))
	}
	entry = run
	os.Exit(leaktest.Run(m))
}
