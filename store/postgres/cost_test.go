package postgres

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

var costExceptions = []costtest.Exception{
	{
		Calls: []string{"Floors"}, Counts: costtest.Rows, With: costtest.Held,
		Reason: "it looks at up to floorKeys closed keys",
	},
	{
		Calls: []string{"SetBranches", "SetBranches none", "WaitingBranches"}, Counts: costtest.Rows, With: costtest.WaitingTopics,
		Reason: "under the database's collation, the copies of a topic are no range of the index, so it lists the topics",
	},
	{
		Calls: []string{"dead retry", "replay", "Split", "Promote"}, ExtraRows: 99 * 100 / 2, With: costtest.BatchEvents | costtest.BatchTopics,
		Reason: "for each of the last 100 events that a transaction inserts, the trigger for the order of commits reads the later ones",
	},
}

var informedChoices = []costtest.Exception{
	{
		Calls: []string{"payloads pending", "payloads held", "payloads scheduled"}, Counts: costtest.Rows, With: costtest.WaitingTopics,
		Reason: "the table has only a few pages at either size, so the planner reads it whole",
	},
	{
		Calls: []string{"plan retry"}, Counts: costtest.Rows, With: costtest.Held,
		Reason: "nearly all held rows have one topic, so the planner expects as many of the wanted one, and reads in the order of ids",
	},
}

func TestCost_FreshStatistics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	costtest.Run(t, func(t *testing.T) costtest.Outbox {
		s := newSetup(t, option{})
		o := s.metered(t)
		o.Analyze = s.analyzeEvents
		return o
	}, slices.Concat(costExceptions, informedChoices)...)
}

// The statistics know only ready events, as is usual when an outage begins.
func TestCost_StaleStatistics(t *testing.T) {
	t.Parallel()
	costtest.Run(t, func(t *testing.T) costtest.Outbox {
		s := newSetup(t, option{})
		o := s.metered(t)
		s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 'other' FROM generate_series(1, 1000)`)
		s.analyzeEvents(t)
		s.Exec(t, `DELETE FROM {{outbox}}`)
		return o
	}, costExceptions...)
}

func (s *setup) analyzeEvents(t testing.TB) {
	s.Exec(t, `VACUUM ANALYZE {{outbox}}, {{dead}}, {{delivered}}, {{control}}`)
}

// metered turns autovacuum off, so that only the test changes the statistics.
func (s *setup) metered(t testing.TB) costtest.Outbox {
	s.Exec(t, `DO $$ DECLARE name regclass; BEGIN
		FOR name IN SELECT oid FROM pg_class WHERE relkind = 'r' AND relname LIKE 'outbox%'
		LOOP EXECUTE format('ALTER TABLE %s SET (autovacuum_enabled = off)', name); END LOOP;
	END $$`)
	meter, url := costtest.Postgres(t, s.DB, s.relay)
	cfg, err := pgx.ParseConfig(url)
	must(t, err)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // as in the command
	db := stdlib.OpenDB(*cfg)
	t.Cleanup(func() { db.Close() })
	return costtest.Outbox{
		Store:   s.open(t, func(c *Config) { c.URL, c.DirectURL = url, url }),
		Backend: sqlops.New(db, outbox.Postgres, s.names),
		Meter:   meter, Write: costtest.WriteSQL(s.DB, outbox.Postgres, s.names),
		MarkBehind: costtest.MarkBehindSQL(s.DB, outbox.Postgres, s.names),
	}
}
