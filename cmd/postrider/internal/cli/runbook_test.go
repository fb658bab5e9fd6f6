package cli

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// These tests take the steps of the tasks in docs/operations.md and docs/guides/adopting.md.

// applied is what a consumer with an inbox makes of a broker's file: the first payload of each id.
func applied(t *testing.T, out string) string {
	t.Helper()
	var ids, payloads []string
	for _, line := range readLines(t, out) {
		if !slices.Contains(ids, line.Identity) {
			ids, payloads = append(ids, line.Identity), append(payloads, string(line.Body()))
		}
	}
	return fmt.Sprint(payloads)
}

// relayUntil runs a relay until nothing is pending, and checks what consumers have by then.
func relayUntil(t *testing.T, env []string, out, want string) {
	t.Helper()
	r := startRelay(t, append(env, "POSTRIDER_BROKER=file:"+out))
	eventually(t, func() bool { return len(act(t, env, "events").Events) == 0 }, r.errors.String)
	if r.stop(); applied(t, out) != want {
		t.Fatalf("applied %s, want %s", applied(t, out), want)
	}
}

const (
	legacyTable  = `CREATE TABLE legacy (id bigserial PRIMARY KEY, topic text, key text, payload text, sent_at timestamptz)`
	legacyConfig = `databases: [{name: shop, table: legacy, columns: {id: id, topic: topic, key: key, payload: payload, sent: {column: sent_at}}}]`
)

func (d database) insert(t *testing.T, table, payload string) {
	t.Helper()
	d.exec(t, fmt.Sprintf("INSERT INTO %s (topic, key, payload) VALUES ('orders', 'k', '%s')", table, payload))
}

func TestRunbook_RestoreFromABackup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for table, yaml := range map[string]string{"outbox": "", "legacy": legacyConfig} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			lost, restored, out := newPG(t), newPG(t), filepath.Join(t.TempDir(), "out")
			env := schemasEnv(t, lost.url, yaml)
			lost.exec(t, legacyTable)
			must(t, env, "migrate", "up")
			lost.insert(t, table, "1")
			relayUntil(t, env, out, "[1]")
			r := startRelay(t, append(env, "POSTRIDER_BROKER=nats://127.0.0.1:1"))
			lost.insert(t, table, "2")
			r.waitFor(t, "destination unavailable")
			lost.pg.DumpInto(t, lost.url, restored.url) // with a pending event, and a lease on all lanes
			r.stop()
			lost.insert(t, table, "3")
			relayUntil(t, env, out, "[1 2 3]")

			role := restored.pg.Role(t, "")
			owner, relayer := schemasEnv(t, restored.url, yaml), schemasEnv(t, testenv.As(t, restored.url, role), yaml)
			must(t, owner, "migrate", "status")
			contains(t, program(t, relayer, "doctor").shown(), "postrider grants")
			restored.exec(t, must(t, owner, "grants", "--relay", role))
			restored.exec(t, "SELECT setval('legacy_id_seq', 1000)")
			restored.insert(t, table, "4")
			relayUntil(t, relayer, out, "[1 2 3 4]")

			contains(t, must(t, relayer, "replay", "--since", "12h"), "done=3") // for a consumer that lost its database
			relayUntil(t, relayer, out+".anew", "[1 2 4]")
		})
	}
}

func TestRunbook_MoveFromAnAdoptedTableToOurOwn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, out := newPG(t), filepath.Join(t.TempDir(), "out")
	before := schemasEnv(t, d.url, legacyConfig)
	d.exec(t, legacyTable)
	must(t, before, "migrate", "up")
	d.insert(t, "legacy", "1")

	must(t, nil, "migrate", "up", "--database", d.url, "--prefix", "events")
	d.insert(t, "events", "2")
	relayUntil(t, before, out, "[1]")
	contains(t, must(t, before, "status"), "pending 0")
	relayUntil(t, schemasEnv(t, d.url, `databases: [{name: shop, prefix: events}]`), out, "[1 2]")
}
