//go:build linux

package chaos

import (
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
		rollBackWithHeldCopies(s.T, released, databases)
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
		postrider(t, "migrate", "up", "--database", url)
		rollBackWithHeldCopies(t, released, fmt.Sprintf("databases: [{url: %q}]", url))
	})
	t.Run("a pattern of schemas", func(t *testing.T) {
		t.Parallel()
		pg := testenv.Postgres(t)
		url := pg.Database(t)
		pg.Exec(t, url, "CREATE SCHEMA tenant_a")
		postrider(t, "migrate", "up", "--database", url, "--schema", "tenant_*")
		rollBackWithHeldCopies(t, released, fmt.Sprintf(`databases: [{url: %q, schema: "tenant_*"}]`, url), "--schema", "tenant_a")
	})
}

// rollBackWithHeldCopies begins with an empty outbox. where tells the operator's commands which schema to use.
func rollBackWithHeldCopies(t *testing.T, released, databases string, where ...string) {
	t.Helper()
	dir, current := t.TempDir(), testenv.Command(t)
	config, sent := filepath.Join(dir, "postrider.yaml"), filepath.Join(dir, "sent.jsonl")
	route := func(route string) {
		text := fmt.Sprintf("%s\nbrokers: [{url: %q}]\nroutes: [%s]\nadmin: {listen: \"off\"}\n", databases, "file:"+sent, route)
		testutil.Must(t, os.WriteFile(config, []byte(text), 0o600))
	}
	operate := func(args ...string) string {
		return postrider(t, append(append(args, "--config", config), where...)...)
	}
	once := func(program, says string, events int) {
		t.Helper()
		out, _ := exec.CommandContext(t.Context(), program, "relay", "--once", "--config", config).CombinedOutput() // it exits with 1 if something is left
		lines, _ := os.ReadFile(sent)
		if !strings.Contains(string(out), says) || strings.Count(string(lines), "\n") != events || strings.Contains(string(lines), `\u001f`) {
			t.Fatalf("want %q and %d events, but it says:\n%s\nand the file has:\n%s", says, events, out, lines)
		}
	}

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
	const statement = "DELETE FROM outbox_version WHERE version = 1000"
	var err error
	switch {
	case s.mongo != nil:
		_, err = s.mongo.Version.UpdateOne(s.Context(), bson.M{}, bson.M{"$set": bson.M{"version": 1}})
	case s.maria != nil:
		_, err = s.maria.db.ExecContext(s.Context(), statement)
	default:
		s.exec(statement)
	}
	testutil.Must(s, err)
}
