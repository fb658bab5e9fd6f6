package relaytest

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// TestRelay_OutlivesWhatItCannotReach: at the start too, what is unreachable or
// refuses a password is a line in the log with a hint, and is tried again. The
// password that is rotated in url_file is the cure, without a restart.
func TestRelay_OutlivesAWrongPasswordUntilItIsRotated(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	role := d.PG.Role(t, "")
	d.Exec(t, clitest.Must(t, d.Env(), "grants", "--relay", role, "--writer", role))
	right := testenv.As(t, d.URL, role)
	file := clitest.PutFile(t, t.TempDir(), "url", clitest.WithPassword(t, right, clitest.Canary)+"\n")
	clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
	out := filepath.Join(t.TempDir(), "out")
	r := clitest.StartRelay(t, []string{"POSTRIDER_DATABASE=@" + file, "POSTRIDER_BROKER=file:" + out})
	r.WaitFor(t, "database: login refused")
	clitest.Contains(t, r.Errors.String(), "password", "hint=")

	clitest.Complains(t, []string{"POSTRIDER_DATABASE=@" + file, "POSTRIDER_BROKER=stdout:"}, clitest.ExitFailed, []string{"password"}, "relay", "--once")
	clitest.WriteFile(t, file, right+"\n")
	r.WaitFor(t, "database opened")
	clitest.Eventually(t, func() bool { text, _ := os.ReadFile(out); return len(text) > 0 }, func() string { return "nothing delivered" })
	r.MustStop(t)
}

func TestRelay_UnreachableDatabaseAndBroker(t *testing.T) {
	t.Parallel()
	closed := clitest.ClosedPort(t)

	t.Run("database", func(t *testing.T) {
		t.Parallel()
		env := []string{"POSTRIDER_DATABASE=postgres://app:" + clitest.Canary + "@" + closed + "/d", "POSTRIDER_BROKER=stdout:"}
		r := clitest.StartRelay(t, env)
		r.WaitFor(t, "database unreachable")
		r.MustStop(t)
		clitest.Complains(t, env, clitest.ExitFailed, []string{"error: "}, "relay", "--once")
		r2 := clitest.Exits(t, clitest.ExitFailed, env, "status")
		clitest.Contains(t, r2.Errors, "hint: check that the server runs")
	})
	t.Run("broker", func(t *testing.T) {
		t.Parallel()
		d := clitest.NewFileDB(t).Migrated(t)
		id := strings.TrimSpace(clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x"))
		env := append(d.Env(), "POSTRIDER_BROKER=nats://app:"+clitest.Canary+"@"+closed)
		clitest.Complains(t, env, clitest.ExitFailed, []string{"left: ", "unavailable", "hint: "}, "relay", "--once")
		r := clitest.StartRelay(t, env)
		r.WaitFor(t, "destination unavailable")
		admin := clitest.AdminAddress(t, r)
		clitest.Contains(t, clitest.Must(t, append(env, "POSTRIDER_ADMIN__LISTEN="+admin), "why", id), "owned by relay", `destination "t" of broker "default" has been down for`)
		clitest.Contains(t, clitest.Must(t, env, "status"), "pending 1", "RELAY")
		for path, want := range map[string]int{"/healthz": 200, "/readyz": 200, "/progressz": 200, "/metrics": 200, "/": 200, "/other": 404} {
			if code, _ := clitest.Get(t, "http://"+admin+path); code != want {
				t.Errorf("%s: %d", path, code)
			}
		}
		_, metrics := clitest.Get(t, "http://"+admin+"/metrics")
		clitest.Contains(t, metrics, `outbox_pending_events{database="default",topic="t"} 1`, "outbox_publish_seconds_count")
		r.MustStop(t)
	})
}

func TestRelay_JetStream(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{User: "app", Password: clitest.Canary})
	clitest.OnSQLite(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		topic := "t" + strings.ReplaceAll(strings.ReplaceAll(t.Name(), "/", "_"), ".", "_")
		clitest.Must(t, d.Env(), "write", "--topic", topic, "--key", "k", "--payload", "x")
		r := clitest.Exits(t, clitest.ExitFine, append(d.Env(), "POSTRIDER_BROKER=nats://app:"+clitest.Canary+"@"+server.Addr()+"?create_stream=true"), "relay", "--once")
		clitest.Contains(t, r.Errors, "delivered 1 event\n")
	})
}

func TestRelay_TakenAddress(t *testing.T) {
	t.Parallel()
	listener := clitest.Listen(t)
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Complains(t, append(d.Env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ADMIN__LISTEN="+listener.Addr().String()),
		clitest.ExitFailed, []string{"admin.listen", "hint: choose another address"}, "relay")
}

// TestRelay_Signals runs the program as a process of its own.
func TestRelay_Signals(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	start := func(t *testing.T, env ...string) (*exec.Cmd, *bufio.Scanner) {
		return clitest.StartProcess(t, slices.Concat(os.Environ(), d.Env(), env, []string{"POSTRIDER_ADMIN__LISTEN=off"}), "relay")
	}
	until := func(t *testing.T, log *bufio.Scanner, text string) {
		t.Helper()
		for log.Scan() {
			if strings.Contains(log.Text(), text) {
				return
			}
		}
		t.Fatalf("no %q in the log", text)
	}
	t.Run("the first drains", func(t *testing.T) {
		cmd, log := start(t, "POSTRIDER_BROKER=stdout:")
		until(t, log, "lanes gained")
		cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // Wait tells
		until(t, log, "relay stopped")
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	t.Run("the second stops at once", func(t *testing.T) {
		// A broker that takes connections and never answers keeps a call waiting.
		listener := clitest.Listen(t)
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				io.WriteString(conn, `INFO {"server_id":"x","version":"2.10.0","max_payload":1048576,"headers":true,"jetstream":true}`+"\r\n") //nolint:errcheck // the client finds out
				go answerPings(conn)
			}
		}()
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
		cmd, log := start(t, "POSTRIDER_BROKER=nats://"+listener.Addr().String(), "POSTRIDER_RELAY__LEASE=300s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=100s", "POSTRIDER_RELAY__DRAIN_TIMEOUT=200s")
		until(t, log, "lanes gained")
		time.Sleep(500 * time.Millisecond)  // the call has no sign of its own
		cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // Wait tells
		until(t, log, "stopping")
		time.Sleep(200 * time.Millisecond)  // an earlier signal counts as an echo of the first
		cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // Wait tells
		until(t, log, "stopped at once")
		cmd.Wait() //nolint:errcheck // the code is looked at
		if code := cmd.ProcessState.ExitCode(); code != clitest.ExitFailed {
			t.Errorf("exit %d", code)
		}
	})
}

// answerPings is a NATS server that is alive and acknowledges nothing.
func answerPings(conn net.Conn) {
	in := bufio.NewScanner(conn)
	for in.Scan() {
		if strings.HasPrefix(in.Text(), "PING") {
			io.WriteString(conn, "PONG\r\n") //nolint:errcheck // the client finds out
		}
	}
}
