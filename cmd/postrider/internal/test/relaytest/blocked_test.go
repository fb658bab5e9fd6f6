package relaytest

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

// holding runs a statement in an open transaction, and returns how commands name its session.
func holding(t *testing.T, d clitest.Database, statement string) (session string, end func() error) {
	tx, query := d.Begin(t, statement), "SELECT CONCAT('connection ', CONNECTION_ID(), ' ')"
	if d.PG != nil {
		query = "SELECT concat('pid ', pg_backend_pid(), ' ')"
	}
	if err := tx.QueryRowContext(t.Context(), query).Scan(&session); err != nil {
		t.Fatal(err)
	}
	return session, tx.Rollback
}

func TestStatus_NamesTheSessionThatAltersTheTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		const alter = "ALTER TABLE outbox ADD COLUMN tenant text"
		d.Migrated(t)
		var session string
		if d.PG != nil {
			session, _ = holding(t, d, alter)
		} else { // there it is open only while it waits for a transaction
			db := d.Connect(t)
			session, _ = holding(t, d, "DELETE FROM outbox")
			go db.ExecContext(t.Context(), "SET STATEMENT lock_wait_timeout = 60 FOR "+alter) //nolint:errcheck // it waits until the test ends
			const waiting = "SELECT ID FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE LIKE 'Waiting for%lock'"
			clitest.Eventually(t, func() bool { return len(d.Texts(t, waiting)) > 0 }, func() string { return "the change does not wait" })
		}
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "status").Shown(), "waiting for a lock", session)
	})
}

func TestCancel_NamesTheSessionThatLocksARow(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		clitest.InsertEvent(t, d.Migrated(t), "outbox", "1")
		session, end := holding(t, d, "UPDATE outbox SET type = 'edited'")
		shown := clitest.Exits(t, clitest.ExitFailed, d.Env(), "cancel", "--state", "pending", "--all", "--yes").Shown()
		clitest.Contains(t, shown, "waiting for a lock", session, "operations continue 1")
		if err := end(); err != nil {
			t.Fatal(err)
		}
		clitest.Contains(t, clitest.Must(t, d.Env(), "operations", "continue", "1"), "done=1")
	})
}
