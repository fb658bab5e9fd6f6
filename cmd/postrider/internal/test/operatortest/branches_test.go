package operatortest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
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
	clitest.PutFile(b.t, b.dir, "postrider.yaml", fmt.Sprintf(`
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
	r := clitest.Exits(b.t, code, b.env, args...)
	for _, hidden := range []string{"\x1f", `\x1f`, `\u001f`, "?@", storeapi.RecordAuthor} {
		if strings.Contains(r.Shown(), hidden) {
			b.t.Errorf("postrider %s shows %q:\n%s", command, hidden, r.Shown())
		}
	}
	clitest.Contains(b.t, r.Shown(), wants...)
	return strings.TrimSpace(r.Out)
}

const threeBranches = `{name: stream}, {name: search}, {name: eu, when_headers: {region: eu}}`

func TestBranches_OperatorsSeeOneEvent(t *testing.T) {
	t.Parallel()
	seeOneEvent(branchedOutbox{t: t, env: clitest.NewFileDB(t).Env(), dir: t.TempDir()})
}

func TestBranches_OperatorsSeeOneEventInASchemaOfAPattern(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, "CREATE SCHEMA tenant_a")
	b := branchedOutbox{t: t, env: d.Env(), dir: t.TempDir(), database: `, schema: "tenant_*"`, scope: []string{"--schema", "tenant_a"}}
	seeOneEvent(b)
	b.scope = []string{"--schema", "postrider"}
	b.configure(threeBranches) // a hub has no records, and no relay runs
	b.run(clitest.ExitFine, "pause --branch search", `branch "search" is paused`)
	b.run(clitest.ExitMistake, "pause --branch serach", "eu, search, stream")
}

func seeOneEvent(b branchedOutbox) {
	b.configure(threeBranches)
	b.run(clitest.ExitFine, "migrate up")
	b.run(clitest.ExitFine, "pause --topic orders --branch search", `branch "search" of topic "orders" is paused`)
	id := b.run(clitest.ExitFine, "write --topic orders --key k --payload {}")
	dropped := b.run(clitest.ExitFine, "write --topic debug --payload {}")
	b.run(clitest.ExitFailed, "relay --once")

	b.run(clitest.ExitFine, "why "+id, `of branch "stream" of topic "orders": delivered`, `of branch "search" of topic "orders": pending`,
		"resume --topic orders --branch search", `branch "eu" of topic "orders"`, "has no copy")
	b.run(clitest.ExitFine, "why --key k --topic orders --json", `"branch": "search"`, `"code": "branch_paused"`)
	b.run(clitest.ExitFine, "why "+dropped, `of topic "debug": dropped`)
	b.run(clitest.ExitFine, "status", "BRANCH", "paused: branch search of topic orders")
	b.configure(`{name: stream}`)
	b.run(clitest.ExitFailed, "status", `wait for the branch "search", which no route has`)
	b.configure(`{name: stream, formerly: search}`)
	b.run(clitest.ExitFine, "status")
	b.configure(threeBranches)
	b.run(clitest.ExitFine, "status --branch stream", "pending 0")
	b.run(clitest.ExitFine, "status --branch search --json", `"pending_events": 1`, `"branch": "search"`)
	b.run(clitest.ExitFine, "events --topic orders", "BRANCH", "search")
	b.run(clitest.ExitFine, "events --state delivered --json", `"state": "dropped"`, `"branch": "stream"`)
	b.run(clitest.ExitFine, "tail --since 1h --limit 1", "topic=orders branch=stream")
	for _, command := range []string{
		"status", "events", "tail", "why " + id, "retry", "skip --key k", "cancel", "replay", "prune --until 0s", "dead list", "dead retry",
		"dead discard", "pause", "resume", "reconcile --consumer billing",
	} {
		b.run(clitest.ExitMistake, command+" --branch serach", "eu, search, stream")
	}
	b.run(clitest.ExitMistake, "pause --topic orders --branch=", "--branch is empty")
	b.run(clitest.ExitFailed, "resume --topic orders", "is not paused")
	b.run(clitest.ExitMistake, "reconcile --consumer billing", "--branch")
	b.run(clitest.ExitMistake, "replay --topic orders --branch eu", "does not backfill")
	b.run(clitest.ExitFine, "replay --topic orders --branch stream", "no backfill", "done=1")

	b.run(clitest.ExitFailed, "prune --id "+id, "is pending in branch")
	b.run(clitest.ExitFine, "cancel --topic orders --key k", `copies for branch "search": 1`, `copies for branch "stream": 1`, "done=2")
	b.run(clitest.ExitFine, "operations show 2 --events", id+` done in branch "search"`)
	b.run(clitest.ExitFine, "dead show "+id+" --branch search", "branch", "search")
	b.run(clitest.ExitFine, "prune --id "+id, "done=2")
	b.run(clitest.ExitFine, "dead discard --topic ord*", "done=2")
	b.run(clitest.ExitFine, "resume --topic orders --branch search", "is resumed")
	b.run(clitest.ExitFine, "audit", `branch="stream"`)
}

func TestWrite_RefusesTheTopicOfACopy(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, d.Env(), "write", "--topic", naming.CopyTopic("orders", "search"), "--payload", "{}").Errors, "marks a relay's copies")
	r := clitest.ProgramWith(t, `{"topic":"a","payload":1}`+"\n"+`{"topic":"orders\u001f@search","payload":1}`, d.Env(), "write", "--jsonl", "-")
	if clitest.Contains(t, r.Errors, "line 2: topic:"); r.Code != clitest.ExitMistake || len(d.Texts(t, "SELECT id FROM outbox")) > 0 {
		t.Errorf("exit %d, and the rows %v", r.Code, d.Texts(t, "SELECT id FROM outbox"))
	}
}

func TestWhy_SaysThatCopiesHaveOtherRowNumbers(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Contains(t, clitest.Fails(t, d.Env(), "why", "1"), "use its UUID")
	if said := clitest.Fails(t, d.Env(), "why", "01a2c9df-837f-7bf5-b1a2-46ca5aa760be"); strings.Contains(said, "use its UUID") {
		t.Errorf("for a UUID, it says %s", said)
	}
}

func TestRetire_EndsABranchAfterARollback(t *testing.T) {
	t.Parallel()
	retireAfterRollback(branchedOutbox{t: t, env: clitest.NewFileDB(t).Env(), dir: t.TempDir()})
}

func TestRetire_EndsABranchInASchemaOfAPattern(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, "CREATE SCHEMA tenant_a")
	retireAfterRollback(branchedOutbox{t: t, env: d.Env(), dir: t.TempDir(), database: `, schema: "tenant_*"`, scope: []string{"--schema", "tenant_a"}})
}

func retireAfterRollback(b branchedOutbox) {
	const write = "write --topic orders --key k --payload {}"
	everywhere := b
	everywhere.scope = nil
	b.configure(threeBranches)
	b.run(clitest.ExitFine, "migrate up")
	b.run(clitest.ExitFine, write)
	b.run(clitest.ExitFine, "relay --once")

	b.configure("{name: stream}")
	b.run(clitest.ExitFine, write)
	_, hinted, _ := strings.Cut(clitest.Exits(b.t, clitest.ExitFailed, b.env, "relay", "--once", "--config", b.dir+"/postrider.yaml").Shown(), "postrider retire")
	command := "retire" + hinted[:strings.IndexAny(hinted, `\"`)]
	b.run(clitest.ExitFine, "events --branch eu", "no pending events")
	for _, mistake := range []string{"retire", "retire --all --branch eu", "retire --all --topic="} {
		b.run(clitest.ExitMistake, mistake)
	}
	b.run(clitest.ExitFailed, "retire --branch serach", `no selected topic has a branch "serach"`)
	everywhere.run(clitest.ExitFine, "retire --all --dry-run", `branch "stream" of topic "orders" would be retired`)
	everywhere.run(clitest.ExitFine, command, `branch "search" of topic "orders" is now retired`, "1 copy still waits", "formerly: search", "cancel --topic orders --branch search")
	everywhere.run(clitest.ExitFine, command+" --json", `"changed": false`, `"pending_events": 1`)
	b.run(clitest.ExitFine, "audit", "retire", "eu,search")
	const stranded = `wait for the branch "search"`
	everywhere.run(clitest.ExitFailed, "doctor", stranded)
	b.run(clitest.ExitFine, "cancel --branch search")
	if said := clitest.Program(b.t, b.env, "doctor", "--config", b.dir+"/postrider.yaml").Shown(); strings.Contains(said, stranded) {
		b.t.Errorf("after the cancellation, doctor says:\n%s", said)
	}
	b.run(clitest.ExitFine, write)
	b.run(clitest.ExitFine, "relay --once", "delivered 1 event")
}

func TestRetire_HoldsAgainstARunningRelay(t *testing.T) {
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		b := branchedOutbox{t: t, env: d.Env(), dir: t.TempDir()}
		b.configure(threeBranches)
		b.run(clitest.ExitFine, "migrate up")
		clitest.StartRelay(t, b.env, "--config", b.dir+"/postrider.yaml")
		await := func(command, want string) {
			var shown string
			clitest.Eventually(t, func() bool {
				shown = clitest.Program(t, b.env, command, "--config", b.dir+"/postrider.yaml").Shown()
				return strings.Contains(shown, want)
			}, func() string { return shown })
		}
		reachesSearch := func() bool {
			id := b.run(clitest.ExitFine, "write --topic orders --key k --payload {}")
			await("events", "no pending events")
			return strings.Contains(b.run(clitest.ExitFine, "events --state delivered --branch search --json"), id)
		}
		before := reachesSearch()
		b.run(clitest.ExitFine, "retire --branch search")
		b.run(clitest.ExitFine, "retire --branch eu")
		b.run(clitest.ExitFine, "retire --branch eu --undo")
		during := reachesSearch()
		await("status", `An operator has retired the branch "search"`)
		b.run(clitest.ExitFine, "retire --branch search --undo")
		if after := reachesSearch(); !before || during || !after {
			t.Errorf("the branch gets events before (%t), during (%t) and after (%t) its retirement", before, during, after)
		}
	})
}
