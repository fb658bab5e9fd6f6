package sqlops

import (
	"database/sql"
	"strconv"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestInboxEntries_LooksAListUpByTheKey(t *testing.T) {
	t.Parallel()
	pool, err := sql.Open("pgx", testenv.Postgres(t).Database(t, testenv.Migrated(outbox.Names{})))
	testutil.Must(t, err)
	defer pool.Close()
	_, err = pool.ExecContext(t.Context(), "INSERT INTO inbox (consumer, identity) SELECT 'billing', n FROM generate_series(1, 5000) n; ANALYZE inbox")
	testutil.Must(t, err)
	db := New(pool, outbox.Postgres, outbox.Names{}.WithDefaults(outbox.Postgres))
	p := dbapi.InboxPage{Consumer: "billing", Limit: 64}
	for n := range p.Limit {
		p.Among = append(p.Among, strconv.Itoa(100*n))
	}
	if entries, err := db.InboxEntries(t.Context(), p); err != nil || len(entries) != 50 {
		t.Fatalf("got %d entries, want 50: %v", len(entries), err)
	}

	q, done, err := db.alongIndex(t.Context())
	testutil.Must(t, err)
	defer done()
	text, args := inboxPageQuery("EXPLAIN SELECT identity, applied_at FROM {{inbox}}", p)
	lines, err := collect(t.Context(), db.Database, q, func(line *string) []any { return []any{line} }, text, args...)
	testutil.Must(t, err)
	if plan := strings.Join(lines, "\n"); !strings.Contains(plan, "Index Cond") || strings.Contains(plan, "Filter") {
		t.Errorf("the plan reads entries that it does not return:\n%s", plan)
	}
}
