package sqlops

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// After a restore, a relay can write a dead letter whose id is that of a locked one.
func TestChange_LeavesALetterAloneThatArrivesAfterTheLock(t *testing.T) {
	t.Parallel()
	for action, want := range map[operate.Action]struct{ refusal, letters string }{
		operate.RetryDead: {"2 rows would be removed in place of 1", "old,new"},
		operate.Erase:     {"", "erased,new"},
	} {
		t.Run(string(action), func(t *testing.T) {
			t.Parallel()
			tables := ownTables{Database: migratedMariaDB(t)}
			bury := func(generation int, payload string) {
				_, err := tables.DB.ExecContext(t.Context(), fmt.Sprintf("INSERT INTO outbox_dead (id, event_id, generation, topic, `key`, payload, "+
					"content_type, created_at, queued_at, attempts, cause_class, cause) "+
					"VALUES (1, uuid(), %d, 'orders', 'a', '%s', 'text/plain', now(), now(), 1, 'permanent', 'refused')", generation, payload))
				testutil.Must(t, err)
			}
			bury(0, "old")
			letters, err := tables.Page(t.Context(), operate.Search{State: operate.Dead, Limit: 1})
			testutil.Must(t, err)

			op := operate.Operation{Action: action, Planned: time.Now().Add(time.Hour)}
			err = tables.write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
				locked, alone, err := tables.lock(ctx, tx, op, []operate.Ref{letters[0].Ref})
				if err != nil || len(locked) != 1 || !alone {
					t.Fatalf("locked %v, alone %t: %v", locked, alone, err)
				}
				bury(1, "new")
				tables.byID = alone
				return tables.change(ctx, tx, op, locked)
			})
			var refusal, left string
			if err != nil {
				refusal = err.Error()
			}
			const payloads = "SELECT coalesce(group_concat(coalesce(payload, 'erased') ORDER BY generation), '') FROM outbox_dead"
			testutil.Must(t, tables.DB.QueryRowContext(t.Context(), payloads).Scan(&left))
			if refusal != want.refusal || left != want.letters {
				t.Errorf("error %q and letters %q, want %+v", refusal, left, want)
			}
		})
	}
}

func migratedMariaDB(t *testing.T) Database {
	server := testenv.MariaDB(t)
	address, err := url.Parse(server.Database(t))
	testutil.Must(t, err)
	cfg := mysql.NewConfig()
	cfg.Addr, cfg.DBName = server.Addr(), address.Path[1:]
	cfg.User = address.User.Username()
	cfg.Passwd, _ = address.User.Password()
	cfg.MultiStatements = true
	pool, err := sql.Open("mysql", cfg.FormatDSN())
	testutil.Must(t, err)
	t.Cleanup(func() { pool.Close() })

	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, outbox.MySQL, outbox.Names{}, outbox.MigrationOptions{}))
	_, err = pool.ExecContext(t.Context(), script.String())
	testutil.Must(t, err)
	return Database{DB: pool, Dialect: outbox.MySQL}
}
