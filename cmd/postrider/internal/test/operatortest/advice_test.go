package operatortest

// Each test provokes a message of internal/contract/advice, pastes its step into a shell that knows no database,
// and checks what has arrived, also for the neighboring database, topic and branch.

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

// drill has the databases blog and shop, each with the topics orders and products. Only the route of
// shop's orders changes.
type drill struct {
	*testing.T
	dir        string
	blog, shop clitest.Database
}

const (
	toAudit  = `{name: audit, destination: audit}`
	toStream = `{name: stream, destination: stream}`
	toBoth   = "branches: [" + toAudit + ", " + toStream + "]"
)

func newDrill(t *testing.T) drill {
	t.Parallel()
	return drill{t, t.TempDir(), clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t).Migrated(t)}
}

// file writes a configuration with the given settings for that route.
func (d drill) file(route string) string {
	return clitest.PutFile(d.T, d.TempDir(), "postrider.yaml", fmt.Sprintf(`
databases: [{name: blog, url: %q}, {name: shop, url: %q}]
brokers: [{url: "file:%s/out"}]
routes: [{database: shop, topic: orders, %s}, {topic: orders, %s}, {topic: products, %[5]s}]
`, d.blog.URL, d.shop.URL, d.dir, route, toBoth))
}

// write gives each topic an event of one key.
func (d drill) write(typ string) {
	for key, db := range map[string]clitest.Database{"blog": d.blog, "shop": d.shop} {
		for _, topic := range []string{"orders", "products"} {
			clitest.Must(d.T, db.Env(), "write", "--topic", topic, "--key", key, "--type", typ, "--payload", "{}")
		}
	}
}

func (d drill) says(file, command string) string {
	return clitest.Program(d.T, nil, append(strings.Fields(command), "--config", file)...).Shown()
}

func (d drill) awaitSaying(file, command, want string) (said string) {
	d.Helper()
	clitest.Eventually(d.T, func() bool {
		said = d.says(file, command)
		return strings.Contains(said, want)
	}, func() string { return said })
	return said
}

func (d drill) awaitEmpty(r clitest.Running) {
	clitest.AwaitRows(d.T, d.blog, r, "outbox", 0)
	clitest.AwaitRows(d.T, d.shop, r, "outbox", 0)
}

// pauseBranches stands in for a backlog of copies.
func (d drill) pauseBranches(file, verb string) {
	for _, database := range []string{"blog", "shop"} {
		for _, branch := range []string{"audit", "stream"} {
			clitest.Must(d.T, nil, verb, "--branch", branch, "--only", database, "--config", file)
		}
	}
}

// step returns the first printed command that begins with the given words.
func step(t *testing.T, said, words string) string {
	t.Helper()
	command := regexp.MustCompile(`postrider ` + words + `[^"\\\n]*`).FindString(said)
	if command == "" {
		t.Fatalf("no step %q in:\n%s", words, said)
	}
	return command
}

func (d drill) paste(said, words string) string {
	d.Helper()
	return clitest.Paste(d.T, d.dir, step(d.T, said, words))
}

// want checks the types that have arrived for shop's orders, and for each neighbor.
func (d drill) want(audit, stream, neighbors string) {
	d.Helper()
	got := map[string][]string{}
	for _, line := range clitest.ReadLines(d.T, d.dir+"/out") {
		place := line.Key + " " + line.Topic + " " + line.Destination
		got[place] = append(got[place], line.Type)
	}
	want := map[string]string{"shop orders audit": audit, "shop orders stream": stream}
	for _, topic := range []string{"shop products", "blog orders", "blog products"} {
		want[topic+" audit"], want[topic+" stream"] = neighbors, neighbors
	}
	for place, types := range want {
		if strings.Join(got[place], " ") != types {
			d.Errorf("%s has %q, want %q", place, got[place], types)
		}
	}
}

func TestAdvice_RetireInARollback(t *testing.T) {
	tier.CI(t)
	d := newDrill(t)
	deployed := clitest.StartRelay(t, nil, "--config", d.file(toBoth))
	d.write("1")
	d.awaitEmpty(deployed)
	file := d.file("branches: [" + toStream + "]")
	old := clitest.StartRelay(t, nil, "--config", file)
	d.awaitSaying(file, "status", "postrider retire")
	readyz := "http://" + clitest.AdminAddress(t, old) + "/readyz"
	var said string
	clitest.Eventually(t, func() bool { // a later answer may be about the other database
		_, said = clitest.Get(t, readyz)
		clitest.SilentOn(t, readyz, said)
		return strings.Contains(said, "postrider retire")
	}, func() string { return said })
	clitest.Contains(t, step(t, said, "retire"), "--only shop")

	clitest.Contains(t, d.paste(said, "retire"), "free to be left out")
	clitest.Contains(t, d.says(file, "retire --branch audit"), `blog: branch "audit" of topic "orders" stays as it is`)
	d.write("2")
	d.awaitEmpty(deployed)
	clitest.Eventually(t, func() bool {
		code, _ := clitest.Get(t, readyz)
		return code == http.StatusOK
	}, old.Errors.String)
	deployed.MustStop(t)
	d.write("3")
	d.awaitEmpty(old)
	d.want("1 2", "1 2 3", "1 2 3")
}

func TestAdvice_UndoARetirement(t *testing.T) {
	d := newDrill(t)
	file := d.file(toBoth)
	r := clitest.StartRelay(t, nil, "--config", file)
	d.write("1")
	d.awaitEmpty(r)
	clitest.Contains(t, d.says(file, "retire --all --topic orders --only shop"), "running relays still have it")
	d.write("2")
	d.awaitSaying(file, "status", "--undo")
	status, doctor := clitest.Fails(t, nil, "status", "--config", file), clitest.Fails(t, nil, "doctor", "--config", file)
	if step(t, status, "retire") != step(t, doctor, "retire") {
		t.Errorf("the steps differ:\n%s\n%s", status, doctor)
	}
	d.paste(status, "retire")
	d.awaitEmpty(r)
	d.want("1 2", "1 2", "1 2")
	d.awaitSaying(file, "status", "Nothing is late")
}

func TestAdvice_FormerlyAndCancelAfterARollbackToAPlainRoute(t *testing.T) {
	d := newDrill(t)
	deployed, plain := d.file(toBoth), d.file("destination: stream")
	d.pauseBranches(deployed, "pause")
	d.write("1")
	d.says(deployed, "relay --once")
	d.write("2")
	said := d.says(plain, "relay --once")
	if picked := regexp.MustCompile(`no route has the branches.*formerly: [a-z]+`).FindString(said); picked != "" {
		t.Errorf("it picks one of two branches: %s", picked)
	}

	said = d.paste(said, "retire")
	formerly := regexp.MustCompile(`formerly: stream`).FindString(said) // of the branch with the route's destination
	d.paste(said, "cancel --topic orders --branch audit")
	d.pauseBranches(deployed, "resume")
	clitest.Must(t, nil, "relay", "--once", "--config", d.file("destination: stream, "+formerly))
	d.want("", "1 2", "1 2")
}

func TestAdvice_RetryOrSkip(t *testing.T) {
	t.Parallel()
	for words, audit := range map[string]string{"retry --id": "1 2", "retry --all": "1 2", "skip": "2"} {
		t.Run(words, func(t *testing.T) {
			d := newDrill(t)
			d.write("1")
			d.write("2")
			log := d.says(d.file(`branches: [{name: audit, destination: "{header.none}"}, `+toStream+"]"), "relay --once")
			if strings.Index(log, "postrider retry") > strings.Index(log, "postrider skip") {
				t.Errorf("it gives the event up first:\n%s", log)
			}
			d.paste(log, words)
			d.says(d.file(toBoth), "relay --once")
			d.want(audit, "1 2", "1 2")
		})
	}
}

func TestAdvice_DropWhatNoBranchTakes(t *testing.T) {
	d := newDrill(t)
	const onlyLater = `branches: [{name: stream, destination: stream, type: "2"}]`
	d.write("1")
	d.write("2")
	log := d.says(d.file(onlyLater), "relay --once")
	d.paste(log, "retry --id")
	d.says(d.file(onlyLater+", "+regexp.MustCompile(`drop: \w+`).FindString(log)), "relay --once")
	d.want("", "2", "1 2")
}

func TestAdvice_CancelATopicWithoutARoute(t *testing.T) {
	d := newDrill(t)
	file := d.file(toBoth)
	d.write("1")
	clitest.Must(t, d.shop.Env(), "write", "--topic", "order s", "--payload", "{}")
	clitest.Contains(t, d.paste(d.says(file, "status"), "cancel"), "done=1")
	clitest.Must(t, nil, "relay", "--once", "--config", file)
	d.want("1", "1", "1")
}

func TestAdvice_CancelAndDiscardAKey(t *testing.T) {
	d := newDrill(t)
	file := d.file(toBoth)
	d.write("1")
	d.says(file, "relay --once")
	d.write("2")
	paste := func(words string) {
		said := d.says(file, "prune --only shop --topic orders --key shop --until 0s --dry-run")
		clitest.Contains(t, d.paste(strings.ReplaceAll(said, "KEY", "shop"), words), "done=1")
	}
	// Each step meets an event of the same key in another topic, which it must leave alone.
	paste("cancel")
	clitest.Contains(t, d.says(file, "cancel --only shop --topic products"), "done=1")
	paste("dead discard")
	d.says(file, "dead retry --only shop --all")
	d.says(file, "relay --once")
	d.want("1", "1", "1 2")
}

func TestAdvice_PruneTheTriggersOfOneDatabase(t *testing.T) {
	t.Parallel()
	blog, shop := clitest.NewPG(t).Migrated(t), clitest.NewPG(t).Migrated(t)
	tables := []string{"kept", "mails", "notes"}
	var entries []string
	for _, table := range tables {
		entries = append(entries, "{table: "+table+", topic: topic, key: name, payload: payload}")
		for _, d := range []clitest.Database{blog, shop} {
			d.Exec(t, "CREATE TABLE "+table+" (topic text DEFAULT '"+table+"', name text DEFAULT 'k', payload text)")
		}
	}
	install := func(only string, entries ...string) []string {
		text := fmt.Sprintf("databases: [{name: blog, url: %q, capture: [%s]}, {name: shop, url: %q, capture: [%[2]s]}]", blog.URL, strings.Join(entries, ", "), shop.URL)
		return []string{"capture", "install", "--only", only, "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)}
	}
	clitest.Must(t, nil, install("blog", entries...)...)
	clitest.Must(t, nil, install("shop", entries...)...)
	said := clitest.Fails(t, nil, install("blog", entries[0])...)
	clitest.Contains(t, said, "no new row is sent from public.mails, public.notes")
	clitest.Paste(t, t.TempDir(), step(t, said, "capture install --prune"))
	for want, d := range map[string]clitest.Database{"kept": blog, "kept mails notes": shop} {
		for _, table := range tables {
			d.Exec(t, "INSERT INTO "+table+" (payload) VALUES ('p')")
		}
		if got := d.Texts(t, "SELECT topic FROM outbox ORDER BY id"); strings.Join(got, " ") != want {
			t.Errorf("captured %q, want %q", got, want)
		}
	}
}

func TestAdvice_ForceReplacesOnlyTheFile(t *testing.T) {
	d := newDrill(t)
	d.write("1")
	file, command := d.file(toBoth), "init --database "+d.shop.URL+" --broker file:"+d.dir+"/other"
	force := regexp.MustCompile(`name another file.* (--force)`).FindStringSubmatch(d.says(file, command))
	if force == nil {
		t.Fatal("init does not offer another file first")
	}
	d.says(file, command+" "+force[1])
	clitest.Contains(t, clitest.ReadFile(t, file), "/other")
	d.says(d.file(toBoth), "relay --once")
	d.want("1", "1", "1")
}

// The steps in the log of a library's relay have its file, in which the handler stands for the broker.
func TestAdvice_WorksWithTheFileOfALibrary(t *testing.T) {
	d := newDrill(t)
	d.write("1")
	d.shop.Exec(t, "UPDATE outbox SET held = 'blocked'")
	file := clitest.PutFile(t, d.dir, "postrider.yaml", "routes: [{max_attempts: 110}]")
	for _, command := range []string{"why 1", "events --json", "pause --topic mails", "resume --topic mails"} {
		clitest.Must(t, d.shop.Env(), append(strings.Fields(command), "--config", file)...)
	}
	clitest.Contains(t, d.paste(d.says(file, "status --database "+d.shop.URL), "retry"), "done=2")
	clitest.Contains(t, d.says(file, "relay --once --database "+d.shop.URL), "brokers: missing")
}

func TestAdvice_NoRetryOfACallThatStillRuns(t *testing.T) {
	d := newDrill(t)
	d.write("1")
	d.shop.Exec(t, "UPDATE outbox SET held = 'retry', retry_at = queued_at + 60000, last_error = '"+storeapi.StillRunning+"'")
	d.shop.Exec(t, `INSERT INTO outbox_failure SELECT id, '{"crashes":{"sends":1},"running":true}' FROM outbox`)
	said := d.says(d.file(toBoth), "status")
	if !strings.Contains(said, "still runs") || strings.Contains(said, "crash") || strings.Contains(said, "postrider retry") {
		t.Errorf("status says:\n%s", said)
	}
}
