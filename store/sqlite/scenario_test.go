package sqlite

import (
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

func TestS22_HotStatementsNeitherScanNorSort(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	slow := regexp.MustCompile(`^SCAN (main\.)?(outbox|o|h|r)\b|TEMP B-TREE`)
	for _, rows := range []int{1, 5000} {
		mustExec(t, db, `WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i < ?)
			INSERT INTO outbox (topic, key, held) SELECT 't' || (i % 5), 'k' || i, CASE WHEN i % 100 = 0 THEN 'blocked' END FROM c`, rows)
		for _, text := range []string{selectTopics, selectIDs, selectRows, selectDue, selectNext, selectKey, selectRefs, selectScheduled, selectClaim, deleteRows} {
			plan, err := db.QueryContext(t.Context(), "EXPLAIN QUERY PLAN "+s.db.sql(text), 1, 1, 1)
			must(t, err)
			for plan.Next() {
				var step string
				if err := plan.Scan(new(int), new(int), new(int), &step); err != nil || slow.MatchString(step) {
					t.Errorf("%d rows: %s, %v in %s", rows, step, err, text)
				}
			}
			must(t, plan.Err())
			_ = plan.Close() // Err has told
		}
	}
}

func TestS51_OutboxesOfOneFileAreApart(t *testing.T) {
	t.Parallel()
	file, db := newFile(t)
	names := outbox.Names{Prefix: `Tenant's "b"`, Inbox: "inbox_b"}.WithDefaults(outbox.SQLite)
	var script strings.Builder
	must(t, outbox.Print(&script, outbox.FormatSQL, outbox.SQLite, names, outbox.MigrationOptions{}))
	mustExec(t, db, script.String())
	insert(t, db, "t", "k", "a")
	mustExec(t, db, names.Expand(outbox.SQLite, `INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', 'b')`))
	for want, s := range map[string]*Store{"a": openStore(t, file), "b": openStore(t, file, func(c *Config) { c.Names = names })} {
		if lanes, err := s.Claim(t.Context(), join(t, s, want), storeapi.AllLanes); err != nil || lanes != storeapi.AllLanes {
			t.Errorf("%s: %d lanes, %v", want, lanes.Len(), err)
		}
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		equal(t, "events", payloads(rows), []string{want})
		settle(t, s, storeapi.Settlement{Delivered: refs(rows)})
	}
}
