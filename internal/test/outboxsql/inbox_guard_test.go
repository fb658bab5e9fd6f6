package outboxsql

import (
	"context"
	"errors"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// ROLLBACK is what the server does upon errors 1213 and 1020.
func TestInbox_ATransactionThatEndedUnderItsFunctionIsAnError(t *testing.T) {
	each(t, map[string]func(*testing.T, outbox.Names) *database{"mariadb": openMariaDB, "mysql": openMySQL}, func(t *testing.T, db *database) {
		box, m := newInbox(t, db), inbox.Message{ID: "1"}
		tx := db.begin(t)
		applied, err := box.Process(t.Context(), tx, "c", m, func(context.Context) error { return tx.exec("ROLLBACK") })
		if applied || !errors.Is(err, inbox.ErrTransactionEnded) {
			t.Errorf("one message: %t, %v", applied, err)
		}
		tx = db.begin(t)
		n, err := box.ProcessBatch(t.Context(), tx, "c", []inbox.Message{m, {ID: "2"}}, func(context.Context, []int) error { return tx.exec("ROLLBACK") })
		if n != 0 || !errors.Is(err, inbox.ErrTransactionEnded) {
			t.Errorf("a batch: %d, %v", n, err)
		}

		tx = db.begin(t)
		applied, err = box.Process(t.Context(), tx, "c", m, func(ctx context.Context) error {
			_, err := box.Process(ctx, tx, "c", inbox.Message{ID: "operation"}, func(context.Context) error { return nil })
			return err
		})
		if err = errors.Join(err, tx.commit()); !applied || err != nil {
			t.Errorf("one call inside another: %t, %v", applied, err)
		}
	})
}
