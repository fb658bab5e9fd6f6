package relaytest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// smallDisk mounts a file system of 24 MB.
func smallDisk(t *testing.T) string {
	tier.Full(t)
	dir, err := os.MkdirTemp("", "postrider-disk") //nolint:usetesting // the server's user must reach it
	testutil.Must(t, err)
	t.Cleanup(func() { _ = os.Remove(dir) })
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"); err != nil {
		tier.Missing(t, "the right to mount a tmpfs", "run the test as root")
	}
	t.Cleanup(func() { testutil.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// patient is for relays that must send no duplicate. A busy machine can stall a relay for longer than
// the short lease of most tests, and a lease that expires permits duplicates.
var patient = []string{"POSTRIDER_RELAY__LEASE=20s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=10s"}

func fillUp(t *testing.T, disk string) {
	if os.WriteFile(disk+"/other", make([]byte, 24<<20), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
}

// postgresOn returns a database whose tables and catalog are on a disk, and whose log is not.
func postgresOn(t *testing.T, disk string) clitest.Database {
	pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"autovacuum": "off"}})
	var data syscall.Stat_t
	testutil.Must(t, syscall.Stat(pg.Query(t, pg.Admin(), "SHOW data_directory")[0], &data))
	testutil.Must(t, os.Chown(disk, int(data.Uid), int(data.Gid)))
	pg.Exec(t, pg.Admin(), "CREATE TABLESPACE small LOCATION '"+disk+"'")
	pg.Exec(t, pg.Admin(), "CREATE DATABASE app TABLESPACE small")
	return clitest.Database{URL: pg.URL(pg.Query(t, pg.Admin(), "SELECT current_user")[0], "app"), PG: pg}.Migrated(t)
}

func TestFullDisk_ARestartedRelayDrainsTheBacklogInOrder(t *testing.T) {
	const keys, failing = 50, 7
	t.Parallel()
	disk := smallDisk(t)
	d := postgresOn(t, disk)
	var mu sync.Mutex
	down, got := true, map[int][]int{}
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		n, err := strconv.Atoi(strings.TrimSpace(string(body)))
		mu.Lock()
		defer mu.Unlock()
		if down || err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		got[n%keys] = append(got[n%keys], n)
		if n == failing {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer receiver.Close()
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml",
		fmt.Sprintf("databases: [{url: %q}]\nbrokers: [{url: %q, options: {allow_private: 127.0.0.1/32}}]\nroutes: [{max_attempts: 1, on_failure: dead_letter}]\n", d.URL, receiver.URL))
	first := clitest.StartRelay(t, nil, "--config", file)
	first.WaitFor(t, "lanes gained")
	db, events := d.Connect(t), 0
	for ; ; events += keys {
		const insert = "INSERT INTO outbox (topic, key, payload) SELECT 't', 'k' || g %% %d, rpad(g::text, 1800)::bytea FROM generate_series(%d, %d) g"
		if _, err := db.ExecContext(t.Context(), fmt.Sprintf(insert, keys, events, events+keys-1)); err != nil {
			clitest.Contains(t, err.Error(), "53100")
			break
		}
	}
	first.MustStop(t)
	// Without its pages, the table of leases cannot take the next relay.
	d.Exec(t, "DELETE FROM outbox_relay")
	testutil.Must(t, syscall.Mount("tmpfs", disk, "tmpfs", syscall.MS_REMOUNT, "size=25m"))
	d.Exec(t, "VACUUM outbox_relay")
	fillUp(t, disk)
	mu.Lock()
	down = false
	mu.Unlock()

	second, third := clitest.StartRelay(t, patient, "--config", file), clitest.StartRelay(t, patient, "--config", file)
	defer func() {
		if t.Failed() {
			t.Log(d.Texts(t, "SELECT concat(held, count(*)) FROM outbox GROUP BY held"), second.Errors, third.Errors)
		}
	}()
	left := func(n int) {
		t.Helper()
		testutil.Within(t, 2*time.Minute, fmt.Sprint(n, " events left"), func() bool { return clitest.ValueOf(t, db, "SELECT count(*) FROM outbox") == strconv.Itoa(n) })
	}
	left(events / keys)
	mu.Lock()
	for key := range keys {
		want := []int{key}
		for n := key + keys; n < events && key != failing; n += keys {
			want = append(want, n)
		}
		if !slices.Equal(got[key], want) {
			t.Errorf("key %d of %d events got %v", key, events, got[key])
		}
	}
	mu.Unlock()
	testutil.Must(t, os.Remove(disk+"/other"))
	left(0)
	clitest.AwaitRows(t, d, second, "outbox_dead", 1)
	clitest.AwaitRows(t, d, second, "outbox_relay", 2)
	clitest.AwaitRows(t, d, second, "pg_locks WHERE locktype = 'advisory' AND objsubid = 2", 0)
	second.MustStop(t)
	third.MustStop(t)
}

func TestFullDisk_DoctorNoticesItUnderSQLite(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t)
	d := clitest.Database{URL: "sqlite:" + disk + "/app.db"}.Migrated(t)
	clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM outbox") // the application keeps the file open
	clitest.Must(t, d.Env(), "doctor")
	fillUp(t, disk)
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "doctor").Out, "0 B of free space")
}

func TestFullDisk_SQLiteDrainsWithinItsLog(t *testing.T) {
	t.Parallel()
	t.Run("the first settlement is too large for the log", func(t *testing.T) { drainSQLite(t, "") })
	t.Run("the first settlement fits the log with its history", func(t *testing.T) { drainSQLite(t, ", batch: 10") })
}

func drainSQLite(t *testing.T, settings string) {
	t.Parallel()
	disk := smallDisk(t)
	d := clitest.Database{URL: "sqlite:" + disk + "/app.db"}.Migrated(t)
	application := d.Connect(t)
	for range 30 {
		_, err := application.ExecContext(t.Context(), `WITH RECURSIVE g(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM g WHERE n < 100)
			INSERT INTO outbox (topic, key, payload) SELECT 't', n, printf('%1500d', n) FROM g; PRAGMA wal_checkpoint(PASSIVE)`)
		testutil.Must(t, err)
	}
	fillUp(t, disk)
	sent := t.TempDir() + "/sent.jsonl"
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf("databases: [{url: %q%s}]\n", d.URL, settings))
	relay := clitest.StartRelay(t, patient, "--config", file, "--broker", "file:"+sent)
	clitest.AwaitRows(t, d, relay, "outbox", 0)
	relay.MustStop(t)
	if n := len(clitest.ReadLines(t, sent)); n != 3000 {
		t.Errorf("3000 events were sent %d times", n)
	}
}

// eachUnreadPipe runs a test with a pipe that is full, and with one whose reader has gone.
func eachUnreadPipe(t *testing.T, test func(t *testing.T, log *os.File)) {
	for _, state := range []string{"stalled", "closed"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			reader, log, err := os.Pipe()
			testutil.Must(t, err)
			defer reader.Close()
			defer log.Close()
			testutil.Must(t, log.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
			if _, err := log.Write(make([]byte, 2<<20)); err == nil {
				t.Fatal("the pipe is not full")
			}
			if state == "closed" {
				_ = reader.Close()
			}
			test(t, log)
		})
	}
}

// processOn returns a command that is killed after a minute.
func processOn(t *testing.T, d clitest.Database, stdout, stderr io.Writer, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Env = append(d.Env(), "POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=127.0.0.1:0")
	cmd.Stdout, cmd.Stderr = stdout, stderr
	return cmd
}

// withHistory returns a database that has delivered three events.
func withHistory(t *testing.T) clitest.Database {
	d := clitest.NewFileDB(t).Migrated(t)
	for range 3 {
		clitest.InsertEvent(t, d, "outbox", "4711")
	}
	clitest.Must(t, d.Env(), "relay", "--once", "--broker", "stdout:")
	return d
}

func TestLog_AStalledOrClosedPipeStopsNothing(t *testing.T) {
	t.Parallel()
	eachUnreadPipe(t, func(t *testing.T, log *os.File) {
		d := clitest.NewFileDB(t).Migrated(t)
		clitest.InsertEvent(t, d, "outbox", "4711")
		var events strings.Builder
		relay := processOn(t, d, &events, log, "relay", "--broker", "stdout:")
		testutil.Must(t, relay.Start())
		db := d.Connect(t)
		testutil.Within(t, time.Minute, "the delivery", func() bool { return clitest.ValueOf(t, db, "SELECT count(*) FROM outbox") == "0" })
		testutil.Must(t, relay.Process.Signal(syscall.SIGTERM))
		testutil.Must(t, relay.Wait())
		clitest.Contains(t, events.String(), "4711")
	})
}

func TestLog_AnOperationOutlastsTheReaderOfItsProgress(t *testing.T) {
	t.Parallel()
	eachUnreadPipe(t, func(t *testing.T, log *os.File) {
		var out strings.Builder
		testutil.Must(t, processOn(t, withHistory(t), &out, log, "replay", "--all", "--yes", "--rate", "2").Run())
		clitest.Contains(t, out.String(), "done=3")
	})
}

func TestLog_TailEndsOnlyWithTheReaderOfItsEvents(t *testing.T) {
	t.Parallel()
	eachUnreadPipe(t, func(t *testing.T, log *os.File) {
		var out strings.Builder
		testutil.Must(t, processOn(t, withHistory(t), &out, log, "tail", "--since", "1h", "--limit", "1").Run())
		clitest.Contains(t, out.String(), "orders")
	})
	reader, events, err := os.Pipe()
	testutil.Must(t, err)
	defer events.Close()
	_ = reader.Close()
	testutil.Must(t, processOn(t, withHistory(t), events, io.Discard, "tail", "--since", "1h").Run())
}

// A service manager gives both streams to the same reader.
func TestLog_AWatchOutlastsTheReaderOfItsRepairs(t *testing.T) {
	t.Parallel()
	eachUnreadPipe(t, func(t *testing.T, log *os.File) {
		shop, billing := withHistory(t), clitest.NewFileDB(t).Migrated(t)
		watch := processOn(t, shop, log, log,
			"reconcile", "--watch", "--repair", "--assume-missing", "--grace", "0s", "--consumer", "billing", "--consumer-database", billing.URL)
		testutil.Must(t, watch.Start())
		db := shop.Connect(t)
		testutil.Within(t, time.Minute, "the repair", func() bool { return clitest.ValueOf(t, db, "SELECT count(*) FROM outbox") == "3" })
		testutil.Must(t, watch.Process.Signal(syscall.SIGTERM))
		testutil.Must(t, watch.Wait())
	})
}
