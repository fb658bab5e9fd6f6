package sqlite

import (
	"context"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestResolve_BuildsPayloadsAndOnlyReads(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "maps", "a", "x", "y")
	mustExec(t, db, `CREATE TABLE features (key TEXT, version INTEGER)`)
	mustExec(t, db, `INSERT INTO features VALUES ('a', 7)`)
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	const asked = ` FROM outbox o LEFT JOIN features f USING (key) WHERE o.id IN (SELECT value FROM json_each(?))`
	resolve := func(ctx context.Context, query string) (last string, err error) {
		_, err = s.Resolve(ctx, query, ids(rows), func(_ storeapi.RowID, p []byte) error { last = string(p); return nil })
		return last, err
	}
	if got, err := resolve(t.Context(), `SELECT o.id, json_object('version', f.version)`+asked); got != `{"version":7}` || err != nil {
		t.Errorf("payload %q, %v", got, err)
	}
	for query, want := range map[string][2]string{
		`SELECT o.id` + asked:               {"1 columns", "id and payload"},
		`SELECT o.topic, o.payload` + asked: {"first column", "integer"},
		`SELECT o.id, f.version` + asked:    {"second column", "TEXT"},
		`SELECT NULL, o.payload` + asked:    {"without an id", "outer join"},
		`DELETE FROM outbox WHERE id IN (SELECT value FROM json_each(?)) RETURNING id, payload`: {"readonly", "only read"},
	} {
		if _, err := resolve(t.Context(), query); err == nil || !strings.Contains(err.Error(), want[0]) || !strings.Contains(errclass.HintOf(err), want[1]) {
			t.Errorf("%s: %v (hint: %s)", query, err, errclass.HintOf(err))
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	endless := `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i), ? FROM n`
	done := make(chan error, 1)
	go func() { _, err := resolve(ctx, endless); done <- err }()
	if n := len(fetch(t, s, storeapi.FetchQuery{}).Rows); n != 2 {
		t.Errorf("fetched %d rows beside a slow query", n)
	}
	cancel()
	if err := <-done; err == nil {
		t.Error("the query outlived its context")
	}
}
