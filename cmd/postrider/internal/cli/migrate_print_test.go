package cli

import (
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pressly/goose/v3"

	"github.com/postrider/postrider/internal/test/tier"
)

// pipe gives a script to the database's own client, which continues after errors, and returns
// what the client wrote.
func (d database) pipe(t *testing.T, script string) string {
	t.Helper()
	args := []string{"sqlite3", d.file()}
	switch u, _ := url.Parse(d.url); {
	case d.pg != nil:
		args = []string{"psql", "-Xq", d.url}
	case d.my != nil:
		password, _ := u.User.Password()
		args = []string{"mariadb", "--no-defaults", "--force", "-h", u.Hostname(), "-P", u.Port(), "-u", u.User.Username(), "--password=" + password, u.Path[1:]}
	}
	tier.CI(t)
	if _, err := exec.LookPath(args[0]); err != nil {
		tier.Missing(t, args[0], `run "make deps"`)
	}
	client := exec.CommandContext(t.Context(), args[0], args[1:]...)
	client.Stdin = strings.NewReader(script)
	out, err := client.CombinedOutput()
	if err != nil {
		return "error: " + err.Error() + "\n" + string(out)
	}
	return string(out)
}

func TestMigratePrint_NoFormatHarmsExistingTables(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		if out := d.pipe(t, must(t, d.env(), "migrate", "print")); strings.Contains(strings.ToLower(out), "error") {
			t.Fatalf("the default format in an empty database: %s", out)
		}
		must(t, d.env(), "write", "--topic", "t", "--payload", "x")
		d.exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
		const state = `SELECT count(*) FROM outbox UNION ALL SELECT count(*) FROM inbox
			UNION ALL SELECT count(*) FROM outbox_lane UNION ALL SELECT version FROM outbox_version`
		want := d.texts(t, state)
		for _, format := range []string{"goose", "flyway", "atlas", "sql"} {
			out := d.pipe(t, must(t, d.env(), "migrate", "print", "--format", format))
			if got := d.texts(t, state); !slices.Equal(got, want) {
				t.Errorf("%s: events, inbox rows, lanes and versions are %v, want %v\n%s", format, got, want, out)
			}
			must(t, d.env(), "migrate", "status")
		}
		d.deliversAnEvent(t)
	})
}

func TestMigratePrint_PlainSQLUpgradesAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres", func(t *testing.T, d database) {
		d.createFile(t)
		script := must(t, d.env(), "migrate", "print", "--format", "sql")
		firstRelease, _, _ := strings.Cut(script, "-- file: 00005_")
		secondRelease, _, _ := strings.Cut(script, "-- file: 00009_")
		d.exec(t, firstRelease)
		must(t, d.env(), "write", "--topic", "t", "--payload", "x")
		d.exec(t, "INSERT INTO outbox_version VALUES (1)") // as a repeated script of those releases leaves it
		for _, text := range []string{script, script, secondRelease} {
			d.exec(t, text)
			must(t, d.env(), "migrate", "status")
			contains(t, must(t, nil, "version"), "schema "+strings.Join(d.texts(t, "SELECT version FROM outbox_version"), " ")+",")
			contains(t, must(t, d.env(), "status"), "pending 1")
		}
	})
}

// goose returns goose with the printed migrations and its own record.
func (d database) goose(t *testing.T) *goose.Provider {
	t.Helper()
	dir := fstest.MapFS{}
	for _, file := range strings.Split(must(t, d.env(), "migrate", "print"), "-- file: ")[1:] {
		name, text, _ := strings.Cut(file, "\n")
		dir[name] = &fstest.MapFile{Data: []byte(text)}
	}
	scheme, _, _ := strings.Cut(d.url, ":")
	dialects := map[string]goose.Dialect{"postgres": goose.DialectPostgres, "mysql": goose.DialectMySQL, "sqlite": goose.DialectSQLite3}
	provider, err := goose.NewProvider(dialects[scheme], d.connect(t), dir)
	if err != nil {
		t.Fatal(err)
	}
	return provider
}

func TestMigratePrint_GooseAndTheCommandTakeTurns(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		provider := d.migrated(t).goose(t)
		must(t, d.env(), "write", "--topic", "t", "--payload", "x")
		thenTheCommand := func(_ []*goose.MigrationResult, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			must(t, d.env(), "migrate", "up")
			d.isCurrent(t)
			contains(t, must(t, d.env(), "status"), "pending 1")
		}
		thenTheCommand(provider.UpTo(t.Context(), 4))            // the files of an earlier release
		d.exec(t, "DELETE FROM outbox_schema WHERE version > 4") // the record of an earlier release
		thenTheCommand(provider.Up(t.Context()))
		thenTheCommand(provider.DownTo(t.Context(), 4))
		thenTheCommand(provider.Up(t.Context()))
	})
}

func TestMigratePrint_TheCommandUpgradesTheTablesOfEachFormat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, format := range []string{"goose", "atlas", "sql"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			eachKind(t, func(t *testing.T, d database) {
				d.createFile(t)
				firstRelease, _, _ := strings.Cut(must(t, d.env(), "migrate", "print", "--format", format), "-- file: 00005_")
				d.pipe(t, firstRelease)
				d.exec(t, emptySeeds)
				contains(t, must(t, d.env(), "migrate", "up"), "seed rows")
				d.isCurrent(t)
				d.deliversAnEvent(t)
			})
		})
	}
}

// isCurrent checks the tables themselves as well as the record.
func (d database) isCurrent(t *testing.T) {
	t.Helper()
	must(t, d.env(), "migrate", "status")
	d.exec(t, "SELECT 1 FROM outbox_tracked")
	if d.my != nil {
		d.exec(t, "SELECT 1 FROM outbox FORCE INDEX (outbox_key)")
	}
	contains(t, must(t, nil, "version"), "schema "+strings.Join(d.texts(t, "SELECT version FROM outbox_version"), " ")+",")
}

func TestMigratePrint_GooseRunsBothDirections(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		provider := d.goose(t)
		for range 2 {
			if _, err := provider.Up(t.Context()); err != nil {
				t.Fatal(err)
			}
			must(t, d.env(), "migrate", "status")
			if _, err := provider.DownTo(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			if out := exits(t, exitFailed, d.env(), "migrate", "status").out; strings.Contains(out, "applied") {
				t.Errorf("after down:\n%s", out)
			}
		}
	})
}

func TestMigratePrint_ANameCannotEndTheCommentAroundDown(t *testing.T) {
	t.Parallel()
	if out := must(t, nil, "migrate", "print", "--dialect", "postgres", "--prefix", "a*/b", "--table", "events"); strings.Contains(out, `DROP TABLE "public"."events"`) {
		t.Errorf("a SQL client would drop something:\n%s", out)
	}
}
