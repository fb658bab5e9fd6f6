package mysql

import (
	"context"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/outbox"
)

func TestLocks_OnlyOneOnTheHistoryCostsHistory(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		f := newRangeFixture(t, d)
		_, err := f.writer.Exec("ROLLBACK") // its rows would be in the way of the locks
		must(t, err)
		for lock, want := range map[string]bool{
			`DO 'the lock has ended'`:               false,
			`UPDATE {{outbox}} SET type = 'edited'`: false,
			`LOCK TABLES {{outbox}} READ`:           false,
			`LOCK TABLES {{delivered}} READ`:        true,
		} {
			tx, err := f.DB.BeginTx(t.Context(), nil)
			must(t, err)
			_, err = tx.Exec(f.Names.Expand(outbox.MySQL, lock))
			must(t, err)
			must(t, f.store.db.on(t.Context(), work, func(ctx context.Context, c *conn) error {
				if got := f.store.settler.historyAtFault(ctx, c, f.batch, &mysql.MySQLError{Number: 1205}); got != want {
					t.Errorf("%s: the history is given up: %t", lock, got)
				}
				return c.query(ctx, "ROLLBACK")
			}))
			_, err = tx.Exec("UNLOCK TABLES")
			must(t, err)
			must(t, tx.Rollback())
		}
	})
}
