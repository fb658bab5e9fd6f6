//go:build unix

package sdkgo

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// runLedger is a service whose handler appends each event to a table without a unique key.
func runLedger(args []string) error {
	db, err := sql.Open("pgx", args[0])
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	svc, err := postrider.New(postgres.SQL(db, args[0]), postrider.Config{Local: "ledger"})
	if err != nil {
		return err
	}
	postrider.On(svc.Local(), "step", func(ctx context.Context, tx *sql.Tx, n int, e postrider.Event) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO ledger (key, n, pid) SELECT $1, $2, $3 FROM pg_sleep(0.005)`, e.Key, n, os.Getpid())
		return err
	})
	return svc.Run(context.Background())
}

func TestKill_TwoInstancesInTurnApplyEachEventOnceAndInOrder(t *testing.T) {
	t.Parallel()
	t.Run("two kills", func(t *testing.T) { killInTurn(t, 2) })
	t.Run("ten kills", func(t *testing.T) { tier.Full(t); killInTurn(t, 10) })
}

func killInTurn(t *testing.T, kills int) {
	const keys, backlog = 20, 200
	ctx, url := t.Context(), testenv.Postgres(t).Database(t)
	db, err := sql.Open("pgx", url)
	testutil.Must(t, err)
	defer db.Close()
	writer, err := postrider.New(postgres.SQL(db, url), postrider.Config{})
	testutil.Must(t, err)
	defer writer.Close()
	testutil.Must(t, writer.Migrate(ctx))
	_, err = db.ExecContext(ctx, `CREATE TABLE ledger (seq bigserial, key text, n integer, pid integer)`)
	testutil.Must(t, err)
	count := func(rows string) (n int) {
		testutil.Must(t, db.QueryRowContext(ctx, "SELECT count(*) FROM "+rows).Scan(&n))
		return n
	}
	steps := 0
	writeStep := func() {
		steps++
		var events []outbox.Event
		for key := range keys {
			events = append(events, outbox.Event{Topic: "orders", Key: fmt.Sprint(key), Type: "step", Payload: fmt.Append(nil, steps)})
		}
		tx, err := db.BeginTx(ctx, nil)
		testutil.Must(t, err)
		testutil.Must(t, writer.Write(ctx, tx, events...))
		testutil.Must(t, tx.Commit())
	}

	instances := []instance{startLedger(t, url), startLedger(t, url)}
	for round := range kills {
		victim := &instances[round%2]
		itsRows := fmt.Sprint("ledger WHERE pid = ", victim.pid)
		before := count(itsRows)
		testutil.Within(t, 3*time.Minute, "the victim is at work", func() bool {
			for steps*keys-count("ledger") < backlog {
				writeStep()
			}
			return count(itsRows) > before+50
		})
		victim.kill()
		t.Log("applied, but still in the outbox:", count("outbox JOIN inbox ON identity = event_id::text"))
		*victim = startLedger(t, url)
	}
	testutil.Within(t, 3*time.Minute, "an empty outbox", func() bool { return count("outbox") == 0 })
	misplaced := count("(SELECT n, row_number() OVER (PARTITION BY key ORDER BY seq) AS place FROM ledger) AS rows WHERE n <> place")
	if applied := count("ledger"); applied != steps*keys || misplaced > 0 {
		t.Errorf("%d of %d events were applied, and %d are out of place", applied, steps*keys, misplaced)
	}
}

type instance struct {
	pid  int
	kill func()
}

func startLedger(t *testing.T, url string) instance {
	cmd := exec.Command(os.Args[0], "ledger", url)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	testutil.Must(t, cmd.Start())
	kill := sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it reports the kill
	})
	t.Cleanup(kill)
	return instance{cmd.Process.Pid, kill}
}
