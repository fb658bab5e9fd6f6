package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// countingTx is a [consumer.PgxTx] of any database, which counts its statements.
type countingTx struct {
	tx         *sql.Tx
	statements int
}

type rowCount int64

func (n rowCount) RowsAffected() int64 { return int64(n) }

func (c *countingTx) Exec(ctx context.Context, query string, args ...any) (rowCount, error) {
	c.statements++
	result, err := c.tx.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	rows, err := result.RowsAffected()
	return rowCount(rows), err
}

func (c *countingTx) QueryRow(ctx context.Context, query string, args ...any) *sql.Row {
	c.statements++
	return c.tx.QueryRowContext(ctx, query, args...)
}

func (c *countingTx) Commit(context.Context) error   { return c.tx.Commit() }
func (c *countingTx) Rollback(context.Context) error { return c.tx.Rollback() }

// Event 1 never succeeds, so the position stays before it however slow the machine is. Then the witness
// of the events 2 and 3 is the position, and that of 5, 6 and 8 the previous event of their key.
func TestWitness_CostsFewStatementsAndShowsALoss(t *testing.T) {
	t.Parallel()
	role := testenv.Postgres(t).Role(t, "")
	for name, w := range worlds(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "postgres" {
				w.exec(t, "GRANT INSERT ON inbox, inbox_dead TO "+role+"; GRANT SELECT, INSERT, UPDATE ON inbox_version TO "+role)
			}
			begin := func(ctx context.Context) (*countingTx, error) {
				tx, err := w.db.BeginTx(ctx, nil)
				if err == nil && name == "postgres" {
					_, err = tx.ExecContext(ctx, "SET LOCAL ROLE "+role)
				}
				return &countingTx{tx: tx}, err
			}
			var handled testutil.Buffer
			log := &memoryLog{first: 1, end: 7, acked: map[int64]bool{}}
			c, _ := w.start(t, nil, func(cfg *consumer.Config) {
				cfg.Client, cfg.Concurrency = log, 1
				cfg.Handler = consumer.Pgx(begin, func(_ context.Context, tx *countingTx, e consumer.Event) error {
					if e.ID == "1" {
						return errclass.Unavailable(errors.New("not now"))
					}
					fmt.Fprintf(&handled, "%s:%d ", e.ID, tx.statements)
					return nil
				})
			})
			testutil.Eventually(t, "four events are applied", func() bool { return c.Status().Applied == 4 })
			// The statements between BEGIN and the handler. On MariaDB, one of them is a savepoint.
			want := map[string]string{"postgres": "2:1 3:1 5:1 6:1", "mariadb": "2:4 3:4 5:3 6:3", "sqlite": "2:3 3:3 5:2 6:2"}[name]
			if got := strings.Join(slices.Compact(slices.Sorted(strings.FieldsSeq(handled.String()))), " "); got != want {
				t.Errorf("events and their statements: %s, want %s\n%s", got, want, &w.log)
			}

			// The next event is a duplicate, so exactly one of the two ids is new, as it is without a loss.
			w.exec(t, "UPDATE inbox SET identity = '8' WHERE identity = '5'")
			before := len(handled.String())
			log.locked(func() { log.end = 9 })
			testutil.Eventually(t, "the duplicate is acknowledged", func() (acked bool) {
				log.locked(func() { acked = log.acked[8] })
				return acked
			})
			if again := handled.String()[before:]; !strings.HasPrefix(again, "5:") || strings.Contains(again, "8:") {
				t.Errorf("after the loss of event 5, the handler got %q\n%s", again, &w.log)
			}
		})
	}
}
