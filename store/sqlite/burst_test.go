package sqlite

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// An application's ANALYZE or PRAGMA optimize finds a healthy outbox nearly empty, and the
// planner believes that until the next one, whatever burst comes.
func TestS22_PlansMadeForAnEmptyOutboxBearABurst(t *testing.T) {
	t.Parallel()
	scan := regexp.MustCompile(`^SCAN (o|h|r|(main\.)?outbox)\b`)
	for _, pending := range []int{0, 1, 2, 10} {
		s, db := newStore(t)
		db.SetMaxOpenConns(1)
		insert(t, db, "orders", "k", make([]string, pending)...)
		mustExec(t, db, `ANALYZE`)
		if _, err := s.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		count(t, db, `SELECT count(*) FROM outbox`) // EXPLAIN alone does not notice a new schema
		for name, query := range map[string]string{
			"selectTopics": selectTopics, "selectIDs": selectIDs, "selectRows": selectRows, "selectDue": selectDue,
			"selectKey": selectKey, "selectUnheld": selectUnheld, "selectHeldKeys": selectHeldKeys, "selectRefs": selectRefs,
			"insertHistory": insertHistory, "insertHistoryHead": insertHistoryHead, "deleteRows": deleteRows,
			"updateMark": updateMark, "updateBehind": updateBehind, "insertDead": insertDead, "insertPromoted": insertPromoted,
			"selectClaim": selectClaim, "updateClaimed": updateClaimed, "selectClaimed": selectClaimed, "selectEarlier": selectEarlier,
		} {
			var args []any
			for strings.Contains(query, fmt.Sprint("?", len(args)+1)) {
				args = append(args, "[]")
			}
			rows, err := db.QueryContext(t.Context(), "EXPLAIN QUERY PLAN "+s.db.sql(query), args...)
			if err != nil {
				t.Fatal(name, err)
			}
			for rows.Next() {
				var step string
				if err := rows.Scan(new(int), new(int), new(int), &step); err != nil || scan.MatchString(step) {
					t.Errorf("analyzed with %d rows: %s: %s, %v", pending, name, step, err)
				}
			}
			must(t, rows.Err())
		}
	}
}
