package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// branchedOutbox runs commands on an outbox whose topic orders has branches, and fails the test if
// one shows the stored topic of a copy or a guard.
type branchedOutbox struct {
	t        *testing.T
	env      []string
	dir      string
	database string   // its settings in the file
	scope    []string // the flags that select one schema of a pattern
}

func (b branchedOutbox) configure(branches string) {
	b.t.Helper()
	putFile(b.t, b.dir, "postrider.yaml", fmt.Sprintf(`
databases: [{name: shop%s}]
brokers: [{name: default, url: "file:%s/out"}]
routes: [{topic: orders, branches: [%s]}, {topic: debug, drop: true}]
`, b.database, b.dir, branches))
}

func (b branchedOutbox) run(code int, command string, wants ...string) string {
	b.t.Helper()
	args := append(strings.Fields(command), "--config", b.dir+"/postrider.yaml")
	if args[0] != "relay" && args[0] != "status" && args[0] != "migrate" {
		args = append(args, b.scope...)
	}
	r := exits(b.t, code, b.env, args...)
	for _, hidden := range []string{"\x1f", `\x1f`, `\u001f`, "?@", relay.GuardAuthor} {
		if strings.Contains(r.shown(), hidden) {
			b.t.Errorf("postrider %s shows %q:\n%s", command, hidden, r.shown())
		}
	}
	contains(b.t, r.shown(), wants...)
	return strings.TrimSpace(r.out)
}

const threeBranches = `{name: stream}, {name: search}, {name: eu, when_headers: {region: eu}}`

func TestBranches_OperatorsSeeOneEvent(t *testing.T) {
	t.Parallel()
	seeOneEvent(branchedOutbox{t: t, env: newFileDB(t).env(), dir: t.TempDir()})
}

func TestBranches_OperatorsSeeOneEventInASchemaOfAPattern(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, "CREATE SCHEMA tenant_a")
	b := branchedOutbox{t: t, env: d.env(), dir: t.TempDir(), database: `, schema: "tenant_*"`, scope: []string{"--schema", "tenant_a"}}
	seeOneEvent(b)
	b.scope = []string{"--schema", "postrider"}
	b.configure(threeBranches) // a hub has no records, and no relay runs
	b.run(exitFine, "pause --branch search", `branch "search" is paused`)
	b.run(exitMistake, "pause --branch serach", "eu, search, stream")
}

func seeOneEvent(b branchedOutbox) {
	b.configure(threeBranches)
	b.run(exitFine, "migrate up")
	b.run(exitFine, "pause --topic orders --branch search", `branch "search" of topic "orders" is paused`)
	id := b.run(exitFine, "write --topic orders --key k --payload {}")
	dropped := b.run(exitFine, "write --topic debug --payload {}")
	b.run(exitFailed, "relay --once")

	b.run(exitFine, "why "+id, `of branch "stream" of topic "orders": delivered`, `of branch "search" of topic "orders": pending`,
		"resume --topic orders --branch search", `branch "eu" of topic "orders"`, "has no copy")
	b.run(exitFine, "why --key k --topic orders --json", `"branch": "search"`, `"code": "branch_paused"`)
	b.run(exitFine, "why "+dropped, `of topic "debug": dropped`)
	b.run(exitFine, "status", "BRANCH", "paused: branch search of topic orders")
	b.configure(`{name: stream}`)
	b.run(exitFailed, "status", `wait for the branch "search", which no route has`)
	b.configure(`{name: stream, formerly: search}`)
	b.run(exitFine, "status")
	b.configure(threeBranches)
	b.run(exitFine, "status --branch stream", "pending 0")
	b.run(exitFine, "status --branch search --json", `"pending_events": 1`, `"branch": "search"`)
	b.run(exitFine, "events --topic orders", "BRANCH", "search")
	b.run(exitFine, "events --state delivered --json", `"state": "dropped"`, `"branch": "stream"`)
	b.run(exitFine, "tail --since 1h --limit 1", "topic=orders branch=stream")
	for _, command := range []string{
		"status", "events", "tail", "why " + id, "retry", "skip --key k", "cancel", "replay", "prune --until 0s", "dead list", "dead retry",
		"dead discard", "pause", "resume", "reconcile --consumer billing",
	} {
		b.run(exitMistake, command+" --branch serach", "eu, search, stream")
	}
	b.run(exitMistake, "pause --topic orders --branch=", "--branch is empty")
	b.run(exitFailed, "resume --topic orders", "is not paused")
	b.run(exitMistake, "reconcile --consumer billing", "--branch")
	b.run(exitMistake, "replay --topic orders --branch eu", "does not backfill")
	b.run(exitFine, "replay --topic orders --branch stream", "no backfill", "done=1")

	b.run(exitFailed, "prune --id "+id, "is pending in branch")
	b.run(exitFine, "cancel --topic orders --key k", `copies for branch "search": 1`, `copies for branch "stream": 1`, "done=2")
	b.run(exitFine, "operations show 2 --events", id+` done in branch "search"`)
	b.run(exitFine, "dead show "+id+" --branch search", "branch", "search")
	b.run(exitFine, "prune --id "+id, "done=2")
	b.run(exitFine, "dead discard --topic ord*", "done=2")
	b.run(exitFine, "resume --topic orders --branch search", "is resumed")
	b.run(exitFine, "audit", `branch="stream"`)
}

func TestWrite_RefusesTheTopicOfACopy(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	contains(t, exits(t, exitMistake, d.env(), "write", "--topic", relay.CopyTopic("orders", "search"), "--payload", "{}").errors, "marks a relay's copies")
	r := programWith(t, `{"topic":"a","payload":1}`+"\n"+`{"topic":"orders\u001f@search","payload":1}`, d.env(), "write", "--jsonl", "-")
	if contains(t, r.errors, "line 2: topic:"); r.code != exitMistake || len(d.texts(t, "SELECT id FROM outbox")) > 0 {
		t.Errorf("exit %d, and the rows %v", r.code, d.texts(t, "SELECT id FROM outbox"))
	}
}

func TestWhy_SaysThatCopiesHaveOtherRowNumbers(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	contains(t, fails(t, d.env(), "why", "1"), "use its UUID")
	if said := fails(t, d.env(), "why", "01a2c9df-837f-7bf5-b1a2-46ca5aa760be"); strings.Contains(said, "use its UUID") {
		t.Errorf("for a UUID, it says %s", said)
	}
}
