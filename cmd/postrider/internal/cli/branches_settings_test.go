package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// branchedFile returns the environment of a relay with two branches into files, and their folder.
func branchedFile(t *testing.T, d database) (env []string, dir string) {
	dir = t.TempDir()
	file := putFile(t, dir, "postrider.yaml", fmt.Sprintf(`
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
	return append(d.env(), "POSTRIDER_CONFIG="+file), dir
}

func TestRelay_BranchesFromTheFile(t *testing.T) {
	t.Parallel()
	env, dir := branchedFile(t, newFileDB(t).migrated(t))
	for _, event := range [][2]string{{"orders", "placed"}, {"orders", "paid"}, {"noise", "any"}} {
		must(t, env, "write", "--topic", event[0], "--type", event[1], "--key", "k", "--payload", "{}")
	}
	contains(t, strings.Join(strings.Fields(must(t, env, "relay", "--dry-run")), " "),
		"topic orders branch all", "topic orders branch paid", "outcome drop", "listed 4, would send 3, would not send 1")
	contains(t, must(t, env, "doctor"), `topic "orders", branch "all"`, `topic "orders", branch "paid"`, "branches")
	contains(t, exits(t, exitFine, env, "relay", "--once").errors, "delivered 3 events, dropped 1")

	all, paid := readFile(t, filepath.Join(dir, "a.jsonl")), readFile(t, filepath.Join(dir, "b.jsonl"))
	contains(t, all, `"destination":"shop.orders"`, `"from":"route"`)
	if len(lines(all)) != 2 || len(lines(paid)) != 1 || strings.Contains(paid, "shop.") || strings.Contains(paid, `"from"`) {
		t.Errorf("branch all:\n%s\nbranch paid:\n%s", all, paid)
	}
}

func TestRelay_NamesAnIndexThatRefusesCopies(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env, _ := branchedFile(t, d)
	d.exec(t, "CREATE UNIQUE INDEX one_row ON outbox (event_id)")
	const problem = "the unique index one_row of table main.outbox refuses the copies"
	contains(t, fails(t, env, "doctor"), problem)
	contains(t, program(t, env, "relay", "--once").errors, problem)
	r := startRelay(t, env)
	r.waitFor(t, problem)
	r.mustStop(t)
	must(t, d.env(), "doctor") // without branches, the index does no harm
}

func TestDoctor_NamesABranchThatTheRoutesLack(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env, dir := branchedFile(t, d)
	must(t, env, "write", "--topic", "orders", "--payload", "{}")
	must(t, env, "relay", "--once")
	route := func(text string) {
		putFile(t, dir, "postrider.yaml", fmt.Sprintf("brokers: [{name: a, url: \"file:%s/a.jsonl\"}]\nroutes: [%s]\n", dir, text))
	}
	for _, outdated := range []string{"{topic: orders, branches: [{name: all}]}", "{formerly: all}"} {
		route(outdated)
		contains(t, fails(t, env, "doctor"), "action (routes)", `the branch "paid" of topic "orders"`, `"formerly: paid"`)
	}
	for _, good := range []string{"{topic: bills}", "{branches: [{name: all, formerly: paid}]}", "{branches: [{name: all}, {name: paid, retired: true}]}"} {
		route(good)
		must(t, env, "doctor")
	}
	must(t, env, "relay", "--once")
	route("{branches: [{name: all}]}")
	must(t, env, "doctor")
}

func TestRelay_DropsWithoutABroker(t *testing.T) {
	t.Parallel()
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_ROUTES__0__DROP=true")
	must(t, env, "write", "--topic", "noise", "--payload", "{}")
	contains(t, exits(t, exitFine, env, "relay", "--once").errors, "delivered 0 events, dropped 1")
}
