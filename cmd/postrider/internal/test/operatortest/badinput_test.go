package operatortest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestUsage(t *testing.T) {
	t.Parallel()
	db := clitest.NewFileDB(t).Migrated(t)
	for name, c := range map[string]struct {
		env  []string
		args []string
		want string
	}{
		"unknown command":      {nil, []string{"relya"}, `hint: "postrider help" lists`},
		"unknown flag":         {nil, []string{"relay", "--twice"}, "error: unknown flag: --twice"},
		"no database":          {nil, []string{"status"}, "hint: name it with --database"},
		"no dialect":           {nil, []string{"migrate", "print", "--format", "sql"}, "hint: name the dialect with --dialect"},
		"no broker":            {db.Env(), []string{"relay"}, "brokers: none"},
		"wrong URL":            {nil, []string{"status", "--database", clitest.Canary}, "databases[0].url: not a URL"},
		"unknown database":     {nil, []string{"status", "--database", "oracle://u:" + clitest.Canary + "@h/d"}, "no adapter for oracle: in this build"},
		"unknown broker":       {db.Env(), []string{"relay", "--broker", "pigeon://u:" + clitest.Canary + "@h"}, "no adapter for pigeon: in this build (it has "},
		"unknown option":       {db.Env(), []string{"relay", "--broker", "nats://u:" + clitest.Canary + "@h?create_streams=true"}, `option "create_streams": unknown`},
		"init with a typo":     {nil, []string{"init", "--database", "postgress://postgres@h/d", "--broker", "stdout:"}, "error: databases[0].url: no adapter for postgress:"},
		"malformed postgres":   {nil, []string{"status", "--database", "postgres://u:" + clitest.Canary + "@h:port/d"}, "error: "},
		"no file":              {nil, []string{"status", "--config", "/no/such/postrider.yaml"}, "/no/such/postrider.yaml"},
		"no secret file":       {nil, []string{"status", "--database", "@/no/such/url"}, "databases[0].url_file: /no/such/url: no such file"},
		"no topic":             {db.Env(), []string{"write", "--payload", "x"}, "--topic is missing"},
		"bad header":           {db.Env(), []string{"write", "--topic", "t", "--payload", "x", "--header", clitest.Canary}, "--header number 1"},
		"bad event":            {db.Env(), []string{"write", "--topic", strings.Repeat("t", 300), "--payload", "x"}, "topic"},
		"bad time":             {db.Env(), []string{"write", "--topic", "t", "--payload", "x", "--at", "noon"}, "--at"},
		"why nothing":          {db.Env(), []string{"why"}, "hint: for example"},
		"why no id":            {db.Env(), []string{"why", "seventeen"}, "neither a UUID nor"},
		"no role":              {nil, []string{"grants"}, "hint: for example"},
		"grants on SQLite":     {db.Env(), []string{"grants", "--relay", "r"}, "no roles"},
		"names too long":       {db.Env(), []string{"status", "--prefix", strings.Repeat("p", 80)}, "Prefix"},
		"bad age":              {db.Env(), []string{"status", "--max-age", "old"}, "--max-age"},
		"unknown only":         {db.Env(), []string{"status", "--only", "x"}, `no database is named "x"`},
		"unknown log format":   {append(db.Env(), "POSTRIDER_BROKER=stdout:"), []string{"relay", "--log-format", "xml"}, "--log-format"},
		"unknown print format": {db.Env(), []string{"migrate", "print", "--format", "liquibase"}, "liquibase"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clitest.Complains(t, c.env, clitest.ExitMistake, []string{c.want}, c.args...)
		})
	}
}

func TestUnknownField(t *testing.T) {
	t.Parallel()
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{url: 'sqlite:a.db', retntion: 1h}]\n")
	clitest.Complains(t, nil, clitest.ExitMistake, []string{"databases[0].retntion: unknown field (did you mean retention?)"}, "config", "check", "--config", file)
}

// TestRelay_DatabaseThatCannotBeServed: the database answers, so trying again
// heals nothing. Exit 1, one line and a hint; nothing is lost.
func TestRelay_DatabaseThatCannotBeServed(t *testing.T) {
	t.Parallel()
	broker := "POSTRIDER_BROKER=stdout:"
	t.Run("missing table", func(t *testing.T) {
		t.Parallel()
		clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
			if d.IsFile() {
				clitest.Must(t, d.Env(), "migrate", "up", "--prefix", "other")
			}
			clitest.Complains(t, append(d.Env(), broker), clitest.ExitFailed, []string{"hint: "}, "relay")
		})
	})
	t.Run("foreign table", func(t *testing.T) {
		t.Parallel()
		d := clitest.NewPG(t)
		d.Exec(t, "CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text, payload jsonb)")
		clitest.Complains(t, append(d.Env(), broker), clitest.ExitFailed, []string{"hint: "}, "relay")
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"not a Postrider table", "--prefix"}, "migrate", "up")
		clitest.Must(t, d.Env(), "migrate", "up", "--prefix", "pr")
		clitest.Must(t, append(d.Env(), broker), "relay", "--once", "--prefix", "pr")
	})
	t.Run("too few rights", func(t *testing.T) {
		t.Parallel()
		d := clitest.NewPG(t).Migrated(t)
		role := d.PG.Role(t, "")
		url := testenv.As(t, d.URL, role)
		clitest.Complains(t, []string{"POSTRIDER_DATABASE=" + url, broker}, clitest.ExitFailed, []string{"hint: "}, "relay")
	})
	t.Run("row-level security", func(t *testing.T) {
		t.Parallel()
		d := clitest.NewPG(t).Migrated(t)
		role := d.PG.Role(t, "")
		d.Exec(t, clitest.Must(t, d.Env(), "grants", "--relay", role))
		d.Exec(t, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
		clitest.Complains(t, []string{"POSTRIDER_DATABASE=" + testenv.As(t, d.URL, role), broker}, clitest.ExitFailed, []string{"row-level security", "hint: "}, "relay")
	})
	t.Run("schema outside N and its neighbours", func(t *testing.T) {
		t.Parallel()
		clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
			clitest.Must(t, d.Env(), "migrate", "up")
			d.Exec(t, "UPDATE outbox_version SET version = 99")
			clitest.Complains(t, append(d.Env(), broker), clitest.ExitFailed, []string{"99", "hint: "}, "relay")
		})
	})
}

// TestGrants: the printed rights are enough, and no more than that.
func TestGrants(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	writer, relay, monitor := d.PG.Role(t, ""), d.PG.Role(t, ""), d.PG.Role(t, "")
	d.Exec(t, clitest.Must(t, d.Env(), "grants", "--writer", writer, "--relay", relay, "--monitor", monitor))
	as := func(role string) []string {
		return []string{"POSTRIDER_DATABASE=" + testenv.As(t, d.URL, role), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ADMIN__LISTEN=off"}
	}
	id := strings.TrimSpace(clitest.Must(t, as(writer), "write", "--topic", "t", "--payload", "x"))
	if r := clitest.Program(t, as(writer), "why", id); r.Code != clitest.ExitFailed {
		t.Errorf("a writer reads the outbox:\n%s", r.Shown())
	}
	clitest.Contains(t, clitest.Must(t, as(monitor), "status"), "pending 1")
	clitest.Contains(t, clitest.Must(t, as(relay), "status"), "pending 1")
	clitest.Contains(t, clitest.Must(t, as(relay), "why", id), "pending")
	clitest.Contains(t, clitest.Must(t, as(relay), "relay", "--once"), id)
	if r := clitest.Program(t, as(relay), "migrate", "down"); r.Code != clitest.ExitFailed {
		t.Errorf("a relay drops tables:\n%s", r.Shown())
	}
}
