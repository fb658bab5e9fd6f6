package operatortest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// branchedFile returns the environment of a relay with two branches into files, and their folder.
func branchedFile(t *testing.T, d clitest.Database) (env []string, dir string) {
	dir = t.TempDir()
	file := clitest.PutFile(t, dir, "postrider.yaml", fmt.Sprintf(`
brokers: [{name: a, url: "file:%s/a.jsonl"}, {name: b, url: "file:%[1]s/b.jsonl"}]
routes:
  - topic: orders
    broker: a
    destination: "shop.{topic}"
    headers: {from: route}
    branches:
      - {name: all}
      - {name: paid, broker: b, type: paid, destination: "", headers: {}}
  - {topic: noise, drop: true}
`, dir))
	return append(d.Env(), "POSTRIDER_CONFIG="+file), dir
}

func TestRelay_BranchesFromTheFile(t *testing.T) {
	t.Parallel()
	env, dir := branchedFile(t, clitest.NewFileDB(t).Migrated(t))
	for _, event := range [][2]string{{"orders", "placed"}, {"orders", "paid"}, {"noise", "any"}} {
		clitest.Must(t, env, "write", "--topic", event[0], "--type", event[1], "--key", "k", "--payload", "{}")
	}
	clitest.Contains(t, strings.Join(strings.Fields(clitest.Must(t, env, "relay", "--dry-run")), " "),
		"topic orders branch all", "topic orders branch paid", "outcome drop", "listed 4, would send 3, would not send 1")
	clitest.Contains(t, clitest.Must(t, env, "doctor"), `topic "orders", branch "all"`, `topic "orders", branch "paid"`, "branches")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, env, "relay", "--once").Errors, "delivered 3 events, dropped 1")

	all, paid := clitest.ReadFile(t, filepath.Join(dir, "a.jsonl")), clitest.ReadFile(t, filepath.Join(dir, "b.jsonl"))
	clitest.Contains(t, all, `"destination":"shop.orders"`, `"from":"route"`)
	if len(clitest.Lines(all)) != 2 || len(clitest.Lines(paid)) != 1 || strings.Contains(paid, "shop.") || strings.Contains(paid, `"from"`) {
		t.Errorf("branch all:\n%s\nbranch paid:\n%s", all, paid)
	}
}

func TestRelay_NamesAnIndexThatRefusesCopies(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	env, _ := branchedFile(t, d)
	d.Exec(t, "CREATE UNIQUE INDEX one_row ON outbox (event_id)")
	const problem = "the unique index one_row of table main.outbox refuses the copies"
	clitest.Contains(t, clitest.Fails(t, env, "doctor"), problem)
	clitest.Contains(t, clitest.Program(t, env, "relay", "--once").Errors, problem)
	r := clitest.StartRelay(t, env)
	r.WaitFor(t, problem)
	r.MustStop(t)
	clitest.Must(t, d.Env(), "doctor") // without branches, the index does no harm
}

func TestDoctor_NamesABranchThatTheRoutesLack(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	env, dir := branchedFile(t, d)
	clitest.Must(t, env, "write", "--topic", "orders", "--payload", "{}")
	clitest.Must(t, env, "relay", "--once")
	route := func(text string) {
		clitest.PutFile(t, dir, "postrider.yaml", fmt.Sprintf("brokers: [{name: a, url: \"file:%s/a.jsonl\"}]\nroutes: [%s]\n", dir, text))
	}
	for _, outdated := range []string{"{topic: orders, branches: [{name: all}]}", "{formerly: all}"} {
		route(outdated)
		clitest.Contains(t, clitest.Fails(t, env, "doctor"), "action (routes)", `the branch "paid" of topic "orders"`, `"formerly: paid"`)
	}
	for _, good := range []string{"{topic: bills}", "{branches: [{name: all, formerly: paid}]}", "{branches: [{name: all}, {name: paid, retired: true}]}"} {
		route(good)
		clitest.Must(t, env, "doctor")
	}
	clitest.Must(t, env, "relay", "--once")
	route("{branches: [{name: all}]}")
	clitest.Must(t, env, "doctor")
}

func TestRelay_DropsWithoutABroker(t *testing.T) {
	t.Parallel()
	env := append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_ROUTES__0__DROP=true")
	clitest.Must(t, env, "write", "--topic", "noise", "--payload", "{}")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, env, "relay", "--once").Errors, "delivered 0 events, dropped 1")
}
