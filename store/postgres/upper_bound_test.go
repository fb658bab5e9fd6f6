package postgres

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// Servers before version 18 do not end an index scan at a row comparison, so one of them is
// tested too. A scan of the primary key would end there, but it would read the other topic.
func TestScansUpToAnID_ReadNoBacklog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const backlog, bound = 40000, 40010
	for _, version := range []int{15, testenv.DefaultPostgres()} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{in: newDatabase(t, databaseOption{pg: testenv.PostgresVersion(t, version)})})
			s.Exec(t, `ALTER TABLE {{outbox}} SET (autovacuum_enabled = off)`)
			s.Exec(t, `VACUUM ANALYZE {{outbox}}`)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 'other' FROM generate_series(1, $1::int)`, backlog)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at) SELECT 't', 'k', 'retry', now() FROM generate_series(1, $1::int)`, bound-backlog)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, $1::int)`, backlog)
			store := s.open(t)
			floors := statement{sql: store.db.sql.floors, params: floorParams(storeapi.FloorQuery{}, bound)}
			keys := store.readKeysStatement(t.Context(), nil, []storeapi.Key{{Topic: "t", Key: "k"}}, bound-backlog)
			for _, statistics := range []string{"of the empty table", "of the full table"} {
				for name, p := range map[string]plan{
					"floors":    store.explain(t, fetchSettings, floors),
					"read keys": store.explain(t, readKeysSettings, keys),
				} {
					if n := p.buffers(); n > 60 {
						t.Errorf("%s reads %d buffers with statistics %s", name, n, statistics)
					}
				}
				s.Exec(t, `ANALYZE {{outbox}}`)
			}
		})
	}
}
