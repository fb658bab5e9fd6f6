package cli

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// The checks themselves are tested in package doctor.
func TestDoctor_ExitCodesOfADatabase(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	complains(t, d.env(), exitFailed, []string{`database "default" cannot be used`}, "doctor")
	must(t, d.env(), "migrate", "up")
	contains(t, must(t, d.env(), "doctor", "--broker", "file:"+filepath.Join(t.TempDir(), "out")),
		`database "default": fine, SQLite`, "unknown (durability)", "checked: setup", `broker "default": fine`)
	complains(t, d.env(), exitMistake, []string{"--max-age"}, "doctor", "--max-age", "soon")

	r := program(t, append(d.env(), "POSTRIDER_DATABASES__0__DISK_BUDGET=1kB"), "doctor", "--json")
	var got struct{ Databases []databaseCheckup }
	if err := json.Unmarshal([]byte(r.out), &got); err != nil || r.code != exitFailed || got.Databases[0].State != "findings" || got.Databases[0].Findings[0].Check != "disk" {
		t.Errorf("exit %d, %v\n%s", r.code, err, r.shown())
	}
	r = program(t, nil, "doctor", "--database", "postgres://app:"+canary+"@127.0.0.1:1/shop")
	contains(t, r.out, "cannot be used", "hint: check that the server runs")
}

func TestDoctor_AnAdoptedTable(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres", func(t *testing.T, d database) {
		d.createFile(t)
		d.exec(t, `CREATE TABLE theirs (id bigint PRIMARY KEY, body text, sent_at timestamp NULL)`)
		const text = `databases: [{name: shop, table: theirs, disk_budget: 1kB, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at}}}]`
		env := append(d.env(), "POSTRIDER_CONFIG="+putFile(t, t.TempDir(), "postrider.yaml", text))
		must(t, env, "migrate", "up")
		out := program(t, env, "doctor").out
		contains(t, out, "action (setup): table theirs: no index has the unsent rows", "action (disk)")
		contains(t, out, "note (setup): table theirs: events have no uuid", "map it as event_id")
		_, cure, found := strings.Cut(out, "hint: CREATE INDEX")
		if !found {
			t.Fatal(out)
		}
		d.exec(t, "CREATE INDEX"+lines(cure)[0])
		if out = program(t, env, "doctor").out; strings.Contains(out, "no index") || strings.Contains(out, "is missing") || strings.Contains(out, "not checked") {
			t.Error(out)
		}
		if d.pg != nil {
			d.exec(t, "ALTER TABLE theirs SET UNLOGGED")
			contains(t, program(t, env, "doctor").out, "table theirs: the table is unlogged")
		}
	})
}

func TestDoctor_ThePartitionsOfAnAdoptedTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `CREATE TABLE theirs (id bigserial PRIMARY KEY, body text, sent_at timestamptz) PARTITION BY RANGE (id);
		CREATE TABLE theirs_rest PARTITION OF theirs DEFAULT WITH (autovacuum_enabled = off);
		INSERT INTO theirs (body, sent_at) SELECT repeat('x', 1000), now() FROM generate_series(1, 3000)`)
	env := append(d.env(), "POSTRIDER_CONFIG="+putFile(t, t.TempDir(), "postrider.yaml",
		`databases: [{name: shop, table: theirs, disk_budget: 3MB, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at}}}]`))
	must(t, env, "migrate", "up")
	contains(t, program(t, env, "doctor").out, "over the disk budget", "autovacuum is off for table theirs_rest")
}
