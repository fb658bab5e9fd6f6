package postgres

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// The report is all that status and a scrape read of the events.
func TestS25_AReportReadsNoHistoryAndABoundedBacklog(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	const columns = `id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts`
	const values = `i, gen_random_uuid(), 0, 't', 'k', '', now(), now(), 0 FROM generate_series(1, $1::int) i`
	history := tier.Scale(10_000, 10_000_000)
	s.Exec(t, `INSERT INTO {{delivered}} (slot, `+columns+`) SELECT i % 8, `+values, history)
	s.Exec(t, `INSERT INTO {{dead}} (cause_class, cause, `+columns+`) SELECT 'permanent', '', `+values, 1000)
	s.fillMixed(t, scale(100_000), 99)
	s.Exec(t, `ANALYZE {{outbox}}, {{delivered}}, {{dead}}`)
	store, limit := s.open(t), scale(reportRows)
	store.explain(t, fetchSettings, store.fetcher.count(int32(limit), nil, nil)).walk(func(n plan) {
		if n.NodeType == "Seq Scan" || strings.Contains(n.Relation, "delivered") || n.Rows > float64(limit) {
			t.Errorf("%s of %s: %.0f rows", n.NodeType, n.Relation, n.Rows)
		}
	})
}

func TestDiskBytes_CountsEachPartOfTheHistory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{delivered}} (slot, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
		SELECT i % 8, i, gen_random_uuid(), 0, 't', repeat('k', 1000), '', now(), now(), 0 FROM generate_series(1, 4000) i`)
	if n, err := store.DiskBytes(t.Context()); err != nil || n < 4_000_000 || n > 8_000_000 {
		t.Errorf("%d bytes for 4 MB of keys, %v", n, err)
	}
}
