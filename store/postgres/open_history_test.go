package postgres

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// lookupMigration returns both directions of the migration that indexes the history.
func (s *setup) lookupMigration(t *testing.T) (up, down string) {
	t.Helper()
	s.Exec(t, "UPDATE {{version}} SET version = 3") // The migration skips tables of a later version.
	dir, err := outbox.Migrations(outbox.Postgres, s.names, outbox.MigrationOptions{})
	must(t, err)
	text, err := fs.ReadFile(dir, "00007_lookup.sql")
	must(t, err)
	up, down, _ = strings.Cut(string(text), "-- +goose Down")
	return up, down
}

const countLookups = `SELECT count(*) FROM pg_class WHERE relname LIKE 'outbox\_lookup\__'`

func TestLookups_TheMigrationLeavesOutLargeAndLockedParts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	up, down := s.lookupMigration(t)
	must(t, run(t, s.admin, down))
	s.Exec(t, `INSERT INTO {{delivered}} (slot, id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts)
		SELECT 1, g, gen_random_uuid(), 0, 't', '', repeat('x', 1500)::bytea, '', now(), now(), 0 FROM generate_series(1, 12000) g`)
	settle, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer settle.Rollback()
	_, err = settle.Exec(s.names.Expand(outbox.Postgres, `LOCK TABLE {{delivered_2}} IN ROW EXCLUSIVE MODE`))
	must(t, err)
	must(t, run(t, s.admin, up))
	if n := s.Count(t, countLookups); n != 6 {
		t.Errorf("%d indexes, want 6", n)
	}
	if n := s.Count(t, countLookups+` AND right(relname, 1) IN ('1', '2')`); n != 0 {
		t.Errorf("%d of the large and the locked part are indexed", n)
	}
}

func TestLookups_AreUnwantedWhereThereIsAStandby(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{in: newDatabase(t, databaseOption{pg: testenv.StartPostgres(t, testenv.PGConfig{})})})
	drops := func() (statements []string) {
		server, err := s.store(t).Open(t.Context())
		must(t, err)
		for _, f := range server.Findings {
			if _, hint, ok := strings.Cut(f.Hint, ": DROP"); ok {
				statements = strings.SplitAfter(strings.TrimSuffix("DROP"+hint, ";"), ";")
			}
		}
		return statements
	}
	if got := drops(); got != nil {
		t.Errorf("without a standby: %q", got)
	}
	s.Exec(t, `SELECT pg_create_physical_replication_slot('standby')`)
	for _, statement := range drops() {
		must(t, run(t, s.admin, statement))
	}
	up, _ := s.lookupMigration(t)
	must(t, run(t, s.admin, up))
	s.Exec(t, fmt.Sprint("UPDATE {{version}} SET version = ", outbox.SchemaVersion))
	if n, got := s.Count(t, countLookups), drops(); n != 0 || got != nil {
		t.Errorf("%d indexes after the cure and the migration; still to run: %q", n, got)
	}
}
