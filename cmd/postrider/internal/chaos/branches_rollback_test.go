//go:build linux

package chaos

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const (
	lowerFence = "UPDATE outbox_version SET version = 5 WHERE version = 1000"
	noneHeld   = "no held events\n"
)

// The release gets one route for all topics, to a file, which accepts whatever it is given.
func TestBranches_TheLastReleaseSendsNoCopy(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := testenv.ReleasedCommand(t, fourthRelease)
	eachStore(t, plan{relays: 1, writers: 3}, func(s *stage) {
		settings, err := os.ReadFile(s.relays[0].config)
		testutil.Must(s, err)
		databases := string(regexp.MustCompile(`databases: .*`).Find(settings))
		s.rollBackInAnEmergency(released, databases)
		rollBackWithHeldCopies(s.T, released, databases, s.removeFence)
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(t.TempDir(), "app.db")
		postrider(t, "migrate", "up", "--database", "sqlite:"+file)
		rollBackWithHeldCopies(t, released, fmt.Sprintf("databases: [{url: %q}]", "sqlite:"+file), func() {
			db, err := sql.Open("sqlite", file)
			testutil.Must(t, err)
			defer db.Close()
			_, err = db.ExecContext(t.Context(), lowerFence)
			testutil.Must(t, err)
		})
	})
	t.Run("a pattern of schemas", func(t *testing.T) {
		t.Parallel()
		pg := testenv.Postgres(t)
		url := pg.Database(t)
		pg.Exec(t, url, "CREATE SCHEMA tenant_a")
		postrider(t, "migrate", "up", "--database", url, "--schema", "tenant_*")
		removeFence := func() { pg.Exec(t, url, "SET search_path = tenant_a; "+lowerFence) }
		rollBackWithHeldCopies(t, released, fmt.Sprintf(`databases: [{url: %q, schema: "tenant_*"}]`, url), removeFence, "--schema", "tenant_a")
	})
}

// switchover runs releases in turn on an outbox that begins empty, with a file as their broker.
type switchover struct {
	*testing.T
	databases, config, sent string
	where                   []string // tells the operator's commands which schema to use
}

func newSwitchover(t *testing.T, databases string, where ...string) switchover {
	t.Helper()
	dir := t.TempDir()
	return switchover{t, databases, filepath.Join(dir, "postrider.yaml"), filepath.Join(dir, "sent.jsonl"), where}
}

func (s switchover) route(route string) {
	text := fmt.Sprintf("%s\nbrokers: [{url: %q}]\nroutes: [%s]\nadmin: {listen: \"off\"}\n", s.databases, "file:"+s.sent, route)
	testutil.Must(s, os.WriteFile(s.config, []byte(text), 0o600))
}

func (s switchover) operate(args ...string) string {
	return postrider(s, append(append(args, "--config", s.config), s.where...)...)
}

// once runs a relay until it is idle, and checks how many events the file has then.
func (s switchover) once(program, says string, events int) {
	s.Helper()
	out, _ := exec.CommandContext(s.Context(), program, "relay", "--once", "--config", s.config).CombinedOutput() // it exits with 1 if something is left
	lines, _ := os.ReadFile(s.sent)
	if !strings.Contains(string(out), says) || strings.Count(string(lines), "\n") != events || strings.Contains(string(lines), `\u001f`) {
		s.Fatalf("want %q and %d events, but it says:\n%s\nand the file has:\n%s", says, events, out, lines)
	}
}

// order returns the field n of each payload in the file that begins with a prefix.
func (s switchover) order(prefix string) string {
	lines, err := os.ReadFile(s.sent)
	testutil.Must(s, err)
	return strings.ReplaceAll(strings.Join(regexp.MustCompile(`"n":`+prefix+`\d`).FindAllString(string(lines), -1), " "), `"n":`, "")
}

// rollBackWithHeldCopies follows the manual's two ways back to an earlier release.
func rollBackWithHeldCopies(t *testing.T, released, databases string, removeFence func(), where ...string) {
	t.Helper()
	s, current := newSwitchover(t, databases, where...), testenv.Command(t)
	route, operate, once := s.route, s.operate, s.once

	route(`{branches: [{name: b, destination: "{header.none}"}]}`)
	for range 2 {
		operate("write", "--topic", "orders", "--key", "k", "--payload", "{}")
	}
	once(current, "delivered 0", 0)
	operate("retry", "--key", "k", "--yes")
	if held := operate("events", "--state", "held"); !strings.Contains(held, "retry") || !strings.Contains(held, "behind") {
		t.Fatalf("the copies are not held:\n%s", held)
	}
	route(`{}`)
	once(released, "newer release", 0)

	route(`{formerly: [b]}`)
	once(current, "delivered 2", 2)
	route(`{}`)
	operate("write", "--topic", "orders", "--key", "k", "--payload", "{}")
	once(released, "delivered 1", 3)

	// The same in an emergency. The event that no branch takes is held too, and so is the one behind it.
	write := func(n int, typ string) {
		operate("write", "--topic", "orders", "--key", "k", "--type", typ, "--payload", fmt.Sprintf(`{"n":%d}`, n))
	}
	cancel := func() { operate("cancel", "--topic", "orders", "--state", "pending", "--yes") }
	route(`{branches: [{name: b, type: taken, destination: "{header.none}"}]}`)
	for n, typ := range []string{"taken", "taken", "untaken", "taken"} {
		write(n, typ)
	}
	once(current, "delivered 0", 3)
	operate("retry", "--key", "k", "--yes")
	if operate("events", "--state", "held") == noneHeld {
		t.Fatal("nothing is held")
	}
	cancel()
	if held := operate("events", "--state", "held"); held != noneHeld {
		t.Fatalf("after the cancellation:\n%s", held)
	}
	removeFence()
	route(`{}`)
	write(4, "taken")
	operate("write", "--topic", "plain", "--payload", "{}")
	once(released, "delivered 1", 4)

	cancel()
	operate("dead", "retry", "--topic", "orders", "--cause", "cancelled", "--since", "1h", "--yes")
	route(`{branches: [{name: b}]}`)
	once(current, "delivered 5", 9)
	if got := s.order(""); got != "0 1 2 3 4" {
		t.Errorf("the events are out of order: %s", got)
	}
}

// rollBackInAnEmergency removes the version fence under load, while copies wait but none is held.
func (s *stage) rollBackInAnEmergency(released, databases string) {
	s.startRelays()
	s.broken = true
	s.hook.Refuse()
	stop := s.write(s.plan.writers)
	s.goesOn("the stream", s.read, 200)
	s.stop(s.relays[0])

	sent := filepath.Join(s.dir, "sent.jsonl")
	old := newProcess(s.T, s.dir, "released", fmt.Sprintf("%s\nbrokers: [{url: %q}]\nadmin: {listen: \"off\"}\n", databases, "file:"+sent))
	old.program = released
	old.start()
	if err := old.await(); err == nil || !strings.Contains(old.tail(10), "newer release") {
		s.Fatalf("the release has not refused the outbox: %v\n%s", err, old.tail(10))
	}
	if held := postrider(s, "events", "--config", old.config, "--state", "held"); held != noneHeld {
		s.Fatalf("the fence may be removed only while no event is held:\n%s", held)
	}
	s.removeFence()
	old.start()
	for s.hook.bypassed < 3 { // each is read after the copies, and after new events of their topics
		goal := s.ledger.written() + 20
		s.until("the writers commit", func() bool { return s.ledger.written() >= goal })
		postrider(s, "write", "--config", old.config, "--topic", "plain", "--payload", "{}")
		s.hook.bypassed++
		s.until("the release delivers a topic without branches", func() bool {
			lines, _ := os.ReadFile(sent)
			return strings.Count(string(lines), `"topic":"plain"`) >= s.hook.bypassed
		})
	}
	s.stop(old)
	lines, err := os.ReadFile(sent)
	testutil.Must(s, err)
	for line := range strings.Lines(string(lines)) {
		if !strings.Contains(line, `"topic":"plain"`) {
			s.Fatalf("the release has sent %s", line)
		}
	}

	s.hook.Resume()
	s.startRelays()
	s.flow(200)
	s.finish(stop)
}

// removeFence runs the manual's statement.
func (s *stage) removeFence() {
	var err error
	switch {
	case s.mongo != nil:
		_, err = s.mongo.Version.UpdateOne(s.Context(), bson.M{}, bson.M{"$set": bson.M{"version": 1}})
	case s.maria != nil:
		_, err = s.maria.db.ExecContext(s.Context(), lowerFence)
	default:
		s.exec(lowerFence)
	}
	testutil.Must(s, err)
}
