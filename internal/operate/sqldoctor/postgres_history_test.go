//go:build unix

package sqldoctor_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPostgres_PrintsTheMissingIndexesOfALargeHistory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := onPostgres(t, testenv.Postgres(t))
	definitions := func() (all string) {
		const query = "SELECT string_agg(indexdef, '; ' ORDER BY indexname) FROM pg_indexes WHERE indexname LIKE 'outbox_lookup%'"
		must(0, p.owner.QueryRowContext(t.Context(), query).Scan(&all))
		return all
	}
	migrated := definitions()
	p.exec("DROP INDEX outbox_lookup_1, outbox_lookup_6")
	p.passes("indexes") // the history is small
	p.exec(`INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts)
		SELECT 1, g, gen_random_uuid(), 0, 't', '', repeat('x', 1500)::bytea, '', now(), now(), 0 FROM generate_series(1, 12000) g`,
		"ANALYZE outbox_delivered_1", "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'outbox_lookup_2'::regclass")
	_, statements, _ := strings.Cut(p.finds("indexes", doctor.Note, "3 of the history's partitions").Hint, ": ")
	p.exec(strings.Split(strings.TrimSuffix(statements, ";"), ";")...)
	p.passes("indexes")
	if got := definitions(); got != migrated {
		t.Errorf("doctor makes %s, the migration %s", got, migrated)
	}
}

func TestPostgres_KnowsWhetherTheHistoryIsTruncatedBesideAReplica(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := onPostgres(t, testenv.StartPostgres(t, testenv.PGConfig{}))
	p.exec("DROP INDEX outbox_lookup_1", "UPDATE pg_class SET relpages = 10000 WHERE relname = 'outbox_delivered_1'")
	p.passes("history")
	p.exec("SELECT pg_create_physical_replication_slot('standby')")
	p.finds("history", doctor.Note, "row by row", "truncate_with_replicas: true")
	p.passes("indexes")
	p.TruncateWithReplicas = true
	p.finds("history", doctor.Note, "cancel", "hot_standby_feedback")
	p.finds("indexes", doctor.Note, "1 of the history's partitions")
}
