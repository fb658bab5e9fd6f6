//go:build linux

package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// The release gets one route for all topics, to a file, which accepts whatever it is given.
func TestBranches_TheFourthReleaseSendsNoCopy(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released, p := testenv.ReleasedCommand(t, fourthRelease), onSchema6(t, plan{relays: 1})
	eachStore(t, p, func(s *stage) {
		settings, err := os.ReadFile(s.relays[0].config)
		testutil.Must(s, err)
		databases := string(regexp.MustCompile(`databases: .*`).Find(settings))
		rollBackWithHeldCopies(s.T, released, databases)
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(t.TempDir(), "app.db")
		commandOf(t, p.installer, "migrate", "up", "--database", "sqlite:"+file)
		rollBackWithHeldCopies(t, released, fmt.Sprintf("databases: [{url: %q}]", "sqlite:"+file))
	})
	t.Run("a pattern of schemas", func(t *testing.T) {
		t.Parallel()
		pg := testenv.Postgres(t)
		url := pg.Database(t)
		pg.Exec(t, url, "CREATE SCHEMA tenant_a")
		commandOf(t, p.installer, "migrate", "up", "--database", url, "--schema", "tenant_*")
		rollBackWithHeldCopies(t, released, fmt.Sprintf(`databases: [{url: %q, schema: "tenant_*"}]`, url), "--schema", "tenant_a")
	})
}

// A relay of that release records its branches anew, which would undo a retirement.
func TestRetire_IsRefusedBesideTheSeventhRelease(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	file := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	s := newSwitchover(t, fmt.Sprintf("databases: [{url: %q}]", file))
	s.route(`{branches: [{name: a}, {name: b}]}`)
	s.operate("migrate", "up")
	s.operate("write", "--topic", "orders", "--payload", "{}")
	old := exec.CommandContext(t.Context(), testenv.ReleasedCommand(t, seventhRelease), "relay", "--config", s.config)
	testutil.Must(t, old.Start())
	var said string
	refused := func(flags ...string) bool {
		args := append([]string{"retire", "--branch", "b", "--config", s.config}, flags...)
		out, err := exec.CommandContext(t.Context(), testenv.Command(t), args...).CombinedOutput()
		said = string(out)
		return err != nil && strings.Contains(said, `would bring back the branch "b"`)
	}
	testutil.Eventually(t, "the dry run is refused", func() bool { return refused("--dry-run") })
	if !strings.Contains(said, "would be retired") {
		t.Errorf("the dry run lists no branch:\n%s", said)
	}
	if !refused() {
		t.Errorf("beside that relay, retire says:\n%s", said)
	}
	testutil.Must(t, old.Process.Signal(syscall.SIGTERM))
	testutil.Must(t, old.Wait())
	if out := s.operate("retire", "--branch", "b"); !strings.Contains(out, "is now retired") {
		t.Errorf("after that relay's stop, retire says:\n%s", out)
	}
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

// rollBackWithHeldCopies follows the manual's way back to a release without branches.
func rollBackWithHeldCopies(t *testing.T, released, databases string, where ...string) {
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
}
