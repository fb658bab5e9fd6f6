package consumer

import (
	"context"
	"errors"
	"testing"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

type scanResult struct{ err error }

func (r scanResult) Scan(...any) error { return r.err }

var errStatement = errors.New("the statement failed")

// failingTx changes no rows, and fails only the statement at which left reaches zero.
func failingTx(t *testing.T, dialect outbox.Dialect, left *int) transaction {
	next := func() error {
		*left--
		if *left == 0 {
			return errStatement
		}
		return nil
	}
	handler := sqlHandler(nil, func(context.Context, *sqldialect.Dialect) (*sqlTx, error) {
		return &sqlTx{
			tx:  outbox.TxFunc(func(context.Context, string, ...any) (int64, error) { return 0, next() }),
			row: func(context.Context, string, ...any) row { return scanResult{next()} },
		}, nil
	})
	db, err := inboxdb.Handler(handler).Open(inboxdb.Config{Consumer: "billing", Dialect: dialect})
	testutil.Must(t, err)
	tx, err := db.Begin(t.Context())
	testutil.Must(t, err)
	return tx
}

// A failed statement changes no row either, so it could pass for a duplicate, a stored dead letter
// or a missing position.
func TestSQL_ReportsEachFailedStatement(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	after := func(w witness) func(transaction) error {
		return func(tx transaction) error {
			return w.process(ctx, tx, inbox.Message{ID: "2"}, func(context.Context) error { return nil })
		}
	}
	for name, operation := range map[string]func(transaction) error{
		"claim after an event":   after(witness{events: []string{"1"}}),
		"claim after a position": after(witness{partition: "p", position: 1}),
		"add a dead letter":      func(tx transaction) error { return tx.AddDead(ctx, inboxdb.DeadLetter{}) },
		"remove a dead letter":   func(tx transaction) error { return tx.RemoveDead(ctx, "1") },
		"count crashes":          func(tx transaction) error { _, err := tx.InitCrashes(ctx, "1"); return err },
		"read positions":         func(tx transaction) error { _, err := tx.Positions(ctx, []string{"p"}); return err },
	} {
		for _, dialect := range []outbox.Dialect{outbox.Postgres, outbox.MySQL, outbox.SQLite} {
			for failing := 1; ; failing++ {
				left := failing
				err := operation(failingTx(t, dialect, &left))
				if left > 0 && failing > 1 {
					break
				}
				if !errors.Is(err, errStatement) {
					t.Fatalf("%s on %s: statement %d failed, and the error is %v", name, dialect, failing, err)
				}
			}
		}
	}
}
