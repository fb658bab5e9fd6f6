package postgres

import (
	"database/sql"
	"net/url"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestKeep_TruncatesWithReplicasOnceTheirSnapshotsAreRecent(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"hot_standby_feedback": "on", "wal_receiver_status_interval": "1s"}})
	s := newSetup(t, option{in: newDatabase(t, databaseOption{pg: pg}), change: func(c *Config) {
		c.Retention, c.TruncateWithReplicas = 6*time.Hour, true
	}})
	deliver := func(slot, minutesAgo int) {
		s.Exec(t, `INSERT INTO {{delivered}} (slot, delivered_at, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
			VALUES ($1::int, now() - $2::int * interval '1 minute', 1, gen_random_uuid(), 0, 't', '', '', now(), now(), 0)`, slot, minutesAgo)
	}
	const overdue, due, recent = 1, 2, 4 // slots, each with a bit of its own
	deliver(overdue, 8*60)
	deliver(due, 7*60)
	u, err := url.Parse(s.admin)
	must(t, err)
	u.Host = pg.Standby(t).Addr()
	standby, err := sql.Open("pgx", u.String())
	must(t, err)
	defer standby.Close()
	dump, err := standby.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	must(t, err)
	defer dump.Rollback()
	_, err = dump.Exec(s.names.Expand(outbox.Postgres, `SELECT FROM {{delivered}}`))
	must(t, err)
	deliver(recent, 1)
	eventually(t, "feedback", func() bool { return s.Count(t, `SELECT count(backend_xmin) FROM pg_stat_replication`) > 0 })

	store := s.open(t)
	keep := func() (slots, truncated int) {
		_, err := store.Keep(t.Context())
		must(t, err)
		return s.Count(t, `SELECT sum(slot) FROM {{delivered}}`),
			s.Count(t, `SELECT count(*) FROM pg_class WHERE relname LIKE 'outbox\_delivered\__' AND relfilenode <> oid`)
	}
	if slots, truncated := keep(); slots != due+recent || truncated != 0 {
		t.Fatalf("beside a dump: slots %b, and %d truncated", slots, truncated)
	}
	must(t, dump.Commit())
	eventually(t, "the part is truncated", func() bool {
		slots, truncated := keep()
		return slots == recent && truncated == 1
	})
}
