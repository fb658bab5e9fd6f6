//go:build unix

package schema_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// A rollback returns to the last release, and leaves the tables as they are.
func TestReleases_TheLastRunsOnTheCurrentTables(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	all := releases(t)
	r := all[len(all)-1]
	released := testenv.ReleasedCommand(t, r.commit)
	if r.hasMongoDB() {
		t.Run("mongodb", func(t *testing.T) { opensWholeOnMongoDB(t, released, r, true) })
	}
	t.Run("own outbox", func(t *testing.T) {
		each(t, func(t *testing.T, open func() database) {
			d := open()
			d.restore(t, r.recorded())
			testutil.Must(t, d.migrate(t, outbox.Names{}))
			d.publishesAsRecorded(t, released, r.recorded())
		})
	})
	t.Run("during the migration", func(t *testing.T) {
		each(t, func(t *testing.T, open func() database) { open().relaysDuringMigration(t, plainRoute, released) })
		t.Run("mysql", func(t *testing.T) {
			d := openOn(t, testenv.MySQL(t))
			defer d.Close()
			d.relaysDuringMigration(t, plainRoute, released)
		})
	})
	if r.hasBranches() {
		t.Run("branches", func(t *testing.T) { servesBranches(t, released) })
	}
	t.Run("adopted table", func(t *testing.T) {
		current := testenv.Command(t)
		each(t, func(t *testing.T, open func() database) {
			want := open().takeTurns(t, released, released, released)
			if got := open().takeTurns(t, released, current, released); len(want) != 3 || !slices.Equal(got, want) {
				t.Errorf("published:\n%v\nwant three events:\n%v", got, want)
			}
		})
	})
}

// relaysDuringMigration upgrades a release's tables while a writer, its relay and those of other programs run.
func (d database) relaysDuringMigration(t *testing.T, route, released string, others ...string) {
	run(t, released, "migrate", "up", "--database", d.url)
	file := filepath.Join(t.TempDir(), "events.jsonl")
	for _, program := range append(others, released) {
		relay := exec.CommandContext(t.Context(), program, "relay", "--config", configure(t, d.url, file, route))
		relay.Env, relay.Stderr = []string{}, t.Output()
		testutil.Must(t, relay.Start())
		t.Cleanup(func() { _ = relay.Wait() }) // The end of the test kills it.
	}

	written := 0
	write := func() {
		run(t, released, "write", "--database", d.url, "--topic", "orders", "--key", "k", "--payload", fmt.Sprintf(`"event-%d."`, written))
		written++
	}
	deliver := func() {
		write()
		testutil.Eventually(t, "the last event is published", func() bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), fmt.Sprintf("event-%d.", written-1))
		})
	}
	deliver()
	migrated := make(chan error, 1)
	go func() { migrated <- d.migrate(t, outbox.Names{}) }()
	for len(migrated) == 0 {
		write()
	}
	testutil.Must(t, <-migrated)
	deliver()
	next := 0
	for _, line := range byTopic(t, file)["orders"] {
		if strings.Contains(line, fmt.Sprintf("event-%d.", next)) {
			next++
		}
	}
	if next != written {
		t.Errorf("%d of %d events were published in order", next, written)
	}
}

const readOnlyMapping = `
databases:
  - name: shop
    url: %q
    table: events
    prefix: postrider
    columns: {id: id, topic: =orders, payload: payload, created_at: created_at, sent: {as: cursor}, start: beginning}
`

// takeTurns lets each program migrate and then relay one new row of an adopted table whose
// progress is kept in Postrider's tables. It returns the published events.
func (d database) takeTurns(t *testing.T, programs ...string) []string {
	t.Helper()
	config, file := filepath.Join(t.TempDir(), "postrider.yaml"), filepath.Join(t.TempDir(), "events.jsonl")
	testutil.Must(t, os.WriteFile(config, fmt.Appendf(nil, readOnlyMapping, d.url), 0o600))
	id := "serial PRIMARY KEY"
	if d.dialect == outbox.SQLite {
		id = "INTEGER PRIMARY KEY AUTOINCREMENT"
	}
	d.exec(t, "CREATE TABLE events (id "+id+", payload text, created_at timestamp)")
	for i, program := range programs {
		d.exec(t, fmt.Sprintf("INSERT INTO events (payload, created_at) VALUES ('%[1]d', '2026-01-01 00:00:0%[1]d')", i))
		for _, args := range [][]string{{"migrate", "up"}, {"relay", "--once"}} {
			command := exec.CommandContext(t.Context(), program, append(args, "--config", config)...)
			command.Env = []string{"POSTRIDER_BROKER=file:" + file, "POSTRIDER_ADMIN__LISTEN=off"}
			if out, err := command.CombinedOutput(); err != nil {
				t.Fatalf("turn %d, %v: %v\n%s", i+1, args, err, out)
			}
		}
	}
	return byTopic(t, file)["orders"]
}
