package orm

import (
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pressly/goose/v3"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func eachGooseProject(t *testing.T, test func(p *project)) {
	for _, dialect := range []outbox.Dialect{outbox.Postgres, outbox.MySQL, outbox.SQLite} {
		t.Run(string(dialect), func(t *testing.T) {
			t.Parallel()
			test(newProject(t, "goose", dialect))
		})
	}
}

// goose returns goose with the printed migrations and its own record.
func (p *project) goose(flags ...string) *goose.Provider {
	p.Helper()
	dir := fstest.MapFS{}
	printed := p.postrider(append([]string{"migrate", "print", "--dialect", string(p.dialect)}, flags...)...)
	for _, file := range strings.Split(printed, "-- file: ")[1:] {
		name, text, _ := strings.Cut(file, "\n")
		dir[name] = &fstest.MapFile{Data: []byte(text)}
	}
	provider, err := goose.NewProvider(gooseDialects[p.dialect], p.db, dir)
	testutil.Must(p, err)
	return provider
}

func TestGoose_TakesTurnsWithTheCommand(t *testing.T) {
	t.Parallel()
	eachGooseProject(t, func(p *project) {
		p.postrider("migrate", "up", "--database", p.url)
		p.writeEvent()
		provider := p.goose()
		thenTheCommand := func(_ []*goose.MigrationResult, err error) {
			p.Helper()
			testutil.Must(p, err)
			p.postrider("migrate", "up", "--database", p.url)
			p.postrider("migrate", "status", "--database", p.url)
			var version, events, tracked int
			const state = "SELECT version, (SELECT count(*) FROM outbox), (SELECT count(*) FROM outbox_tracked) FROM outbox_version"
			testutil.Must(p, p.db.QueryRow(state).Scan(&version, &events, &tracked))
			if version != outbox.SchemaVersion || events != 1 {
				p.Errorf("%d events in tables of version %d", events, version)
			}
			if p.dialect == outbox.MySQL {
				_, err = p.db.Exec("SELECT 1 FROM outbox FORCE INDEX (outbox_key)")
				testutil.Must(p, err)
			}
		}
		thenTheCommand(provider.UpTo(p.Context(), 4))                      // the files of an earlier release
		_, err := p.db.Exec("DELETE FROM outbox_schema WHERE version > 4") // the record of an earlier release
		testutil.Must(p, err)
		thenTheCommand(provider.Up(p.Context()))
		thenTheCommand(provider.DownTo(p.Context(), 5))
		thenTheCommand(provider.Up(p.Context()))
		if _, err := provider.DownTo(p.Context(), 0); err == nil || !strings.Contains(err.Error(), "would be lost") {
			p.Fatalf("goose goes down with %v, want a refusal", err)
		}
		_, err = p.db.Exec("SELECT count(*) FROM inbox, outbox_audit, outbox_progress, outbox_erasure")
		testutil.Must(p, err)
		thenTheCommand(provider.Up(p.Context()))
		_, err = p.goose("--drop-events").DownTo(p.Context(), 0)
		testutil.Must(p, err)
	})
}

func TestGoose_RunsBothDirections(t *testing.T) {
	t.Parallel()
	eachGooseProject(t, func(p *project) {
		provider := p.goose()
		for range 2 {
			_, err := provider.Up(p.Context())
			testutil.Must(p, err)
			p.postrider("migrate", "status", "--database", p.url)
			_, err = provider.DownTo(p.Context(), 0)
			testutil.Must(p, err)
			out, err := exec.CommandContext(p.Context(), testenv.Command(p.T), "migrate", "status", "--database", p.url).Output()
			if err == nil || !strings.Contains(string(out), "missing") || strings.Contains(string(out), "applied") {
				p.Errorf("after down: %v\n%s", err, out)
			}
		}
	})
}
