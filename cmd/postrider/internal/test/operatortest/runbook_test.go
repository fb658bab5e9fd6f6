package operatortest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// These tests take the steps of the tasks in docs/operations.md and docs/guides/adopting.md.

// applied is what a consumer with an inbox makes of a broker's file: the first payload of each id.
func applied(t *testing.T, out string) string {
	t.Helper()
	var ids, payloads []string
	for _, line := range clitest.ReadLines(t, out) {
		if !slices.Contains(ids, line.Identity) {
			ids, payloads = append(ids, line.Identity), append(payloads, string(line.Body()))
		}
	}
	return fmt.Sprint(payloads)
}

// relayUntil runs a relay until nothing is pending, and checks what consumers have by then.
func relayUntil(t *testing.T, env []string, out, want string) {
	t.Helper()
	r := clitest.StartRelay(t, append(env, "POSTRIDER_BROKER=file:"+out))
	clitest.Eventually(t, func() bool { return len(clitest.Act(t, env, "events").Events) == 0 }, r.Errors.String)
	if r.Stop(); applied(t, out) != want {
		t.Fatalf("applied %s, want %s", applied(t, out), want)
	}
}

const (
	legacyTable  = `CREATE TABLE legacy (id bigserial PRIMARY KEY, topic text, key text, payload text, sent_at timestamptz)`
	legacyConfig = `databases: [{name: shop, table: legacy, columns: {id: id, topic: topic, key: key, payload: payload, sent: {column: sent_at}}}]`
)

func TestRunbook_RestoreFromABackup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for table, yaml := range map[string]string{"outbox": "", "legacy": legacyConfig} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			lost, restored, out := clitest.NewPG(t), clitest.NewPG(t), filepath.Join(t.TempDir(), "out")
			env := clitest.SchemasEnv(t, lost.URL, yaml)
			lost.Exec(t, legacyTable)
			clitest.Must(t, env, "migrate", "up")
			clitest.InsertEvent(t, lost, table, "1")
			relayUntil(t, env, out, "[1]")
			r := clitest.StartRelay(t, append(env, "POSTRIDER_BROKER=nats://"+testenv.UnusedAddr(t)))
			clitest.InsertEvent(t, lost, table, "2")
			r.WaitFor(t, "destination unavailable")
			lost.PG.DumpInto(t, lost.URL, restored.URL) // with a pending event, and a lease on all lanes
			r.Stop()
			clitest.InsertEvent(t, lost, table, "3")
			relayUntil(t, env, out, "[1 2 3]")

			role := restored.PG.Role(t, "")
			owner, relayer := clitest.SchemasEnv(t, restored.URL, yaml), clitest.SchemasEnv(t, testenv.As(t, restored.URL, role), yaml)
			clitest.Must(t, owner, "migrate", "status")
			clitest.Contains(t, clitest.Program(t, relayer, "doctor").Shown(), "postrider grants")
			restored.Exec(t, clitest.Must(t, owner, "grants", "--relay", role))
			restored.Exec(t, "SELECT setval('legacy_id_seq', 1000)")
			clitest.InsertEvent(t, restored, table, "4")
			if table == "legacy" {
				retryDoubtfulRow(t, relayer, out, "1001")
			}
			relayUntil(t, relayer, out, "[1 2 3 4]")

			clitest.Contains(t, clitest.Must(t, relayer, "replay", "--since", "12h"), "done=3") // for a consumer that lost its database
			relayUntil(t, relayer, out+".anew", "[1 2 4]")
		})
	}
}

// retryDoubtfulRow runs a relay until it holds the one row that may have been sent after the backup,
// and then releases that row.
func retryDoubtfulRow(t *testing.T, env []string, out, row string) {
	t.Helper()
	r := clitest.StartRelay(t, append(env, "POSTRIDER_BROKER=file:"+out))
	r.WaitFor(t, "restored or moved while no relay watched")
	held := func() clitest.Acted { return clitest.Act(t, env, "events", "--state", "held") }
	clitest.Eventually(t, func() bool { return len(held().Events) > 0 }, r.Errors.String)
	if events := held().Events; len(events) != 1 || !strings.HasSuffix(events[0].ID, "/"+row) {
		t.Fatalf("held: %+v, want the row %s", events, row)
	}
	if r.Stop(); applied(t, out) != "[1 2 3]" {
		t.Fatalf("applied %s before the retry", applied(t, out))
	}
	if log := r.Errors.String(); strings.Contains(log, "beyond a limit") || strings.Contains(log, "correct the event") {
		t.Errorf("the log blames the row, which needs only a retry:\n%s", log)
	}
	clitest.Contains(t, clitest.Must(t, env, "retry", "--all"), "done=1")
}

func TestRunbook_MoveFromAnAdoptedTableToOurOwn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, out := clitest.NewPG(t), filepath.Join(t.TempDir(), "out")
	before := clitest.SchemasEnv(t, d.URL, legacyConfig)
	d.Exec(t, legacyTable)
	clitest.Must(t, before, "migrate", "up")
	clitest.InsertEvent(t, d, "legacy", "1")

	clitest.Must(t, nil, "migrate", "up", "--database", d.URL, "--prefix", "events")
	clitest.InsertEvent(t, d, "events", "2")
	relayUntil(t, before, out, "[1]")
	clitest.Contains(t, clitest.Must(t, before, "status"), "pending 0")
	relayUntil(t, clitest.SchemasEnv(t, d.URL, `databases: [{name: shop, prefix: events}]`), out, "[1 2]")
}
