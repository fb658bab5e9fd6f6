//go:build unix

package clitest

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// Reloadable is a relay process with its configuration file.
type Reloadable struct {
	Running
	process *os.Process
	file    string
}

// StartReloading starts a process with a configuration file.
func StartReloading(t *testing.T, file string, args ...string) Reloadable {
	t.Helper()
	cmd, stderr := StartProcess(t, []string{"POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, append(args, "--config", file)...)
	var log testutil.Buffer
	var reading sync.WaitGroup
	reading.Go(func() {
		for stderr.Scan() {
			fmt.Fprintln(&log, stderr.Text())
		}
	})
	stop := sync.OnceValue(func() int {
		if !strings.Contains(log.String(), "stopping") {
			cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // the exit code tells
		}
		reading.Wait()
		cmd.Wait() //nolint:errcheck // likewise
		return cmd.ProcessState.ExitCode()
	})
	t.Cleanup(func() { stop(); SilentOn(t, "postrider relay", log.String()) })
	return Reloadable{Running{&log, stop}, cmd.Process, file}
}

// Signal sends a signal to the process.
func (r Reloadable) Signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := r.process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// Reload replaces the configuration, and checks what the relay logs about it.
func (r Reloadable) Reload(t *testing.T, text string, wants ...string) {
	t.Helper()
	before := len(r.Errors.String())
	WriteFile(t, r.file, text)
	r.Signal(t, syscall.SIGHUP)
	Eventually(t, func() bool { return strings.Contains(r.Errors.String()[before:], ` reloaded"`) }, r.Errors.String)
	Contains(t, r.Errors.String()[before:], wants...)
}

// YAMLEntry is an entry in a list of databases or brokers.
func YAMLEntry(name, url string) string { return fmt.Sprintf("- name: %s\n  url: %q\n", name, url) }
