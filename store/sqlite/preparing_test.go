package sqlite

import (
	"context"
	"database/sql"
	"testing"
)

type countingPrepares struct {
	transaction
	prepares int
}

func (c *countingPrepares) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	c.prepares++
	return c.transaction.PrepareContext(ctx, query)
}

func TestPrepareOnce_CompilesEachStatementOnce(t *testing.T) {
	t.Parallel()
	_, db := newFile(t)
	plain, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	defer plain.Rollback()
	counting := &countingPrepares{transaction: plain}
	tx, release := prepareOnce(counting)
	defer release()
	for n := range int64(10) {
		_, err := execute(t.Context(), tx, "INSERT INTO outbox (topic) VALUES (?1)", "orders")
		must(t, err)
		ids, err := readColumn[int64](t.Context(), tx, "SELECT id FROM outbox WHERE id > ?1", n)
		if must(t, err); len(ids) != 1 || ids[0] != n+1 {
			t.Fatalf("ids above %d: %v", n, ids)
		}
		var count int64
		if must(t, tx.QueryRowContext(t.Context(), "SELECT count(*) FROM outbox").Scan(&count)); count != n+1 {
			t.Fatalf("%d rows after %d inserts", count, n+1)
		}
	}
	if counting.prepares != 3 {
		t.Errorf("three statements were compiled %d times", counting.prepares)
	}
}
