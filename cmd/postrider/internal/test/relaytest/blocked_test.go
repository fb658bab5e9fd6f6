package relaytest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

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

// altering keeps a change of a table open, and returns how commands name the session in their way.
func altering(t *testing.T, d clitest.Database, table string) (session string) {
	alter := "ALTER TABLE " + table + " ADD COLUMN tenant text"
	if d.PG != nil {
		session, _ = holding(t, d, alter)
		return session
	}
	db := d.Connect(t) // there it is open only while it waits for a transaction
	session, _ = holding(t, d, "DELETE FROM "+table)
	go db.ExecContext(t.Context(), "SET STATEMENT lock_wait_timeout = 60 FOR "+alter) //nolint:errcheck // it waits until the test ends
	const waiting = "SELECT ID FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE LIKE 'Waiting for%lock'"
	clitest.Eventually(t, func() bool { return len(d.Texts(t, waiting)) > 0 }, func() string { return "the change does not wait" })
	return session
}

func TestStatus_NamesTheSessionThatAltersTheTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		session := altering(t, d.Migrated(t), "outbox")
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "status").Shown(), "waiting for a lock", session)
	})
}

func TestCommands_GiveUpReadingATableThatIsBeingAltered(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for table, commands := range map[string][]string{
		"outbox":           {"why --key k", "events", "catalog", "cancel 6004d43e --yes"},
		"outbox_delivered": {"why 01a2de4b-c977-7694-ad41-1c9c37efc05b", "events --state delivered"},
		"outbox_control":   {"status", "pause --topic orders", "resume --topic orders"},
	} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
				altering(t, d.Migrated(t), table)
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
				defer cancel()
				var running sync.WaitGroup
				for _, command := range commands {
					running.Go(func() {
						r := clitest.ProgramUntil(ctx, t, "", d.Env(), strings.Fields(command)...)
						if r.Code != clitest.ExitFailed || strings.Count(r.Errors, "waiting for a lock that is held by") != 1 {
							t.Errorf("%s: exit %d\n%s", command, r.Code, r.Shown())
						}
					})
				}
				running.Wait()
			})
		})
	}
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
