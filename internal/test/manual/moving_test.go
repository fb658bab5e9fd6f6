//go:build unix

package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// Numbered events of one key are written before each step. The old broker is down when its branch
// is retired, and the new one when the route becomes plain, so copies wait at both changes.
func TestMoving(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/guides/moving.md", "127.0.0.1:9465", testenv.UnusedAddr(t))
	old, next := testenv.StartNATS(t, testenv.NATSConfig{}), testenv.StartNATS(t, testenv.NATSConfig{})
	r.run(fmt.Sprintf("export DATABASE_URL='%s' OLD_URL='%s' NEW_URL='%s'\npostrider migrate up", testenv.Postgres(t).Database(t), old.URL(), next.URL()))
	var files []string
	for _, block := range codeBlock.FindAllStringSubmatch(r.page, -1) {
		if block[1] == "yaml" {
			files = append(files, block[2])
		}
	}
	servers, _, _ := strings.Cut(files[0], "routes:")
	changeRoutes := func(step int) { r.save("postrider.yaml", servers+files[step]) }
	written := 0
	write := func() int {
		r.run(fmt.Sprintf(`printf '{"payload": "number %%d"}\n' $(seq %d %d) | postrider write --topic orders --key o-17 --jsonl -`, written+1, written+50))
		written += 50
		return written
	}
	awaitCopies := func(branch string, n int) {
		r.await(fmt.Sprintf(`[ "$(postrider events --branch %s --limit 1000 | grep -c ' %[1]s ')" = %d ]`, branch, n))
	}
	awaitNumber := func(file string, n int) { r.await(fmt.Sprintf(`grep -q 'number %d"' %s`, n, file)) }

	write()
	r.run("postrider relay --once")
	r.followUpTo("config check")
	onlyOld := write()
	awaitNumber("billing.jsonl", onlyOld)
	watch := testenv.UnusedAddr(t)
	r.run("POSTRIDER_ADMIN__LISTEN=" + watch + " postrider reconcile --watch --consumer billing --topic orders --grace 2s >watch.log 2>&1 &")
	awaitProof := func() {
		r.run("now=$(date +%s)")
		r.await(`curl -s ` + watch + `/metrics | awk -v now=$now '/^postrider_reconcile_proven/ && $2 > now + 1 { proven = 1 } END { exit !proven }'`)
	}
	awaitProof()
	changeRoutes(1)
	write()
	r.followUpTo("backlog")
	write()
	r.followUpTo("kill $billing")
	write()
	r.followUpTo("kill -HUP")

	awaitNumber("billing.jsonl", write())
	awaitCopies("old", 0)
	awaitProof()
	old.Kill()
	lastOld := write()
	awaitCopies("old", 50)
	changeRoutes(2)
	r.followUpTo("events --branch old")
	awaitNumber("billing.jsonl", write())
	old.Start()
	r.followUpTo("kill -HUP")

	awaitCopies("new", 0)
	next.Kill()
	write()
	awaitCopies("new", 50)
	changeRoutes(3)
	r.followUpTo("postrider write")
	write()
	next.Start()
	r.follow()
	awaitProof()

	// What each broker holds, as a new consumer reads it.
	for _, name := range []string{"old", "new"} {
		r.run(fmt.Sprintf(`postrider consume --name %s --migrate --from "$%s_URL?stream=orders" --to file:%[1]s.jsonl >check-%[1]s.log 2>&1 &`, name, strings.ToUpper(name)))
	}
	for file, want := range map[string]struct{ firstFrom, firstTo, last int }{
		"billing.jsonl": {1, 1, written},
		"old.jsonl":     {1, 1, lastOld},
		"new.jsonl":     {onlyOld + 1, onlyOld + 51, written}, // the first reload finds some of those waiting
	} {
		awaitNumber(file, want.last)
		var got []int
		for _, found := range regexp.MustCompile(`number (\d+)`).FindAllStringSubmatch(r.run("cat "+file), -1) {
			n, _ := strconv.Atoi(found[1])
			got = append(got, n)
		}
		if first := got[0]; first < want.firstFrom || first > want.firstTo || len(got) != want.last-first+1 || !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
			t.Errorf("%s has %v, want every number once and in order: %+v", file, got, want)
		}
	}
}
