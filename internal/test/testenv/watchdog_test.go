//go:build unix

package testenv

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestMain lets the test binary play the victim of the watchdog's test.
func TestMain(m *testing.M) {
	if os.Getenv("TESTENV_VICTIM") != "" {
		victim()
	}
	os.Exit(m.Run())
}

// victim gets the shared servers, pauses one if it is its own, prints their pids and the
// folder, and waits to be killed.
func victim() {
	pg, _, errPG := postgresKind(DefaultPostgres()).get()
	n, _, errNATS := natsServers.get()
	if errPG != nil || errNATS != nil || pg == nil || n == nil {
		os.Exit(1)
	}
	if !runsWithOthers() {
		if _, err := n.proc.freeze(); err != nil {
			os.Exit(1)
		}
	}
	fmt.Println(filepath.Dir(pg.proc.dir), pg.proc.pid, n.proc.pid)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func TestWatchdog_CleansUpAfterAKilledTestBinary(t *testing.T) {
	t.Parallel()
	folder, pids := killVictim(t, "")
	awaitCleanUp(t, folder, pids)
}

func TestShared_ServersLastAsLongAsTheRun(t *testing.T) {
	t.Parallel()
	run, err := os.MkdirTemp("/tmp", "postrider-run-") // the servers' user must reach it
	must(t, err)
	defer os.RemoveAll(run) //nolint:errcheck // the test removes it too
	must(t, os.Chmod(run, 0o755))
	script := exec.Command("cat")
	_, err = script.StdinPipe()
	must(t, err)
	must(t, script.Start())
	must(t, os.WriteFile(filepath.Join(run, "pid"), fmt.Appendln(nil, script.Process.Pid), 0o600))

	folder, first := killVictim(t, run)
	if _, second := killVictim(t, run); !slices.Equal(first, second) || !anyAlive(first[:1]) || !anyAlive(first[1:]) {
		t.Errorf("two test binaries got the processes %v and %v; want the same, and alive", first, second)
	}
	must(t, script.Process.Kill())
	_ = script.Wait()
	awaitCleanUp(t, folder, first)
}

// killVictim runs a victim as part of a run, or of none, and returns what it has printed.
func killVictim(t *testing.T, run string) (folder string, pids []int) {
	t.Helper()
	Postgres(t)
	NATS(t) // skips where the victim would find none
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "TESTENV_VICTIM=1", "POSTRIDER_TEST_POSTGRES=", "POSTRIDER_TEST_NATS=", "POSTRIDER_TEST_RUN="+run)
	stdin, err := cmd.StdinPipe()
	must(t, err)
	defer stdin.Close()
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	said, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("victim: %v", err)
	}
	must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	fields := strings.Fields(said)
	for _, f := range fields[1:] {
		pid, err := strconv.Atoi(f)
		must(t, err)
		pids = append(pids, pid)
	}
	return fields[0], pids
}

func awaitCleanUp(t *testing.T, folder string, pids []int) {
	t.Helper()
	for deadline := time.Now().Add(grace); ; time.Sleep(20 * time.Millisecond) {
		_, err := os.Stat(folder)
		if os.IsNotExist(err) && !anyAlive(pids) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("still there: folder %v, processes %t", err == nil, anyAlive(pids))
		}
	}
}
