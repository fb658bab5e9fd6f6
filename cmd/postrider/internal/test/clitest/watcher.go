//go:build unix

package clitest

import (
	"context"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// Watcher is a tail command that runs in this process.
type Watcher struct {
	Out, Errors testutil.Buffer
	Stop        func() int
}

// StartWatcher returns once tail has fixed the time from which it shows deliveries.
func StartWatcher(t *testing.T, env []string, args ...string) *Watcher {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w, code, done := new(Watcher), 0, make(chan struct{})
	go func() {
		defer close(done)
		code = Run(ctx, append([]string{"tail"}, args...), strings.NewReader(""), &w.Out, &w.Errors, env)
	}()
	w.Stop = func() int { cancel(); <-done; return code }
	t.Cleanup(func() { w.Stop() })
	Eventually(t, func() bool {
		return strings.Contains(w.Errors.String(), "showing") || strings.Contains(w.Errors.String(), "error:")
	}, w.Errors.String)
	if strings.Contains(w.Errors.String(), "error:") {
		t.Fatal(w.Errors.String())
	}
	return w
}

// Await waits until the command has printed text.
func (w *Watcher) Await(t *testing.T, text string) {
	t.Helper()
	Eventually(t, func() bool { return strings.Contains(w.Out.String(), text) }, func() string {
		return "no " + text + " in\n" + w.Out.String() + w.Errors.String()
	})
}
