package endtoend

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/spec"
)

// Producers, relays and consumers, two processes of each, are killed with SIGKILL and started
// again. A round kills each of them once, in random order and at random moments, and then
// waits for a new event to get through, so that the next round too meets a system at work,
// however slow the machine. There is one round, and in the soak two minutes of them.
func TestChaos_S107_EachCommittedEventIsAppliedOnceInKeyOrderAndBalancesAreConserved(t *testing.T) {
	onEachPath(t, func(t *testing.T, w *world) {
		parts := []string{"producer", "producer", "relay", "relay", "consumer", "consumer"}
		kill := make([]func(), len(parts))
		for i, part := range parts {
			kill[i] = w.spawn(t, part)
		}
		flows := func() { w.applied(t, number(t, w.source, events)+10) }
		flows()
		kills := 0
		for began := time.Now(); kills == 0 || tier.Soaking() && time.Since(began) < 2*time.Minute; flows() {
			for _, i := range rand.Perm(len(parts)) {
				time.Sleep(rand.N(500 * time.Millisecond))
				kill[i]()
				kill[i] = w.spawn(t, parts[i])
				kills++
			}
		}
		kill[0]()
		kill[1]()
		execute(t, w.source, `BEGIN; LOCK TABLE accounts; COMMIT`) // a killed producer's COMMIT may be on its way
		committed := number(t, w.source, events)
		w.applied(t, committed)
		reach(t, "events in the outbox, negated", 0, func() int { return -number(t, w.source, `SELECT count(*) FROM outbox`) })
		w.agree(t)
		t.Logf("%d kills, %d events", kills, committed)
	})
}

// A part is this test binary, told what to be.
const envPart, envBank = "ENDTOEND_PART", "ENDTOEND_BANK"

func (w *world) spawn(t *testing.T, part string) (kill func()) {
	t.Helper()
	where, err := json.Marshal(w.bank)
	testutil.Must(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), envPart+"="+part, envBank+"="+string(where), "GORACE=halt_on_error=1")
	cmd.Stderr = t.Output()
	_, err = cmd.StdinPipe() // closes when this process ends
	testutil.Must(t, err)
	testutil.Must(t, cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		if err := cmd.Wait(); cmd.ProcessState.Exited() {
			t.Errorf("a %s had ended by itself: %v", part, err)
		}
	})
	t.Cleanup(kill)
	return kill
}

func TestMain(m *testing.M) {
	part := os.Getenv(envPart)
	if part == "" {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	fmt.Fprintln(os.Stderr, part+":", play(context.Background(), part))
	os.Exit(1)
}

func play(ctx context.Context, part string) error {
	var b bank
	if err := json.Unmarshal([]byte(os.Getenv(envBank)), &b); err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})).With("part", part)
	switch part {
	case "relay":
		return b.relay(ctx, spec.Config{Logger: log})
	case "consumer":
		return b.consume(ctx, consumer.Config{Logger: log}, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			defer time.Sleep(rand.N(2 * linger() / 5)) // so that kills find open transactions
			return book(ctx, tx, e)
		})
	}
	db, _, err := connect(b.Source)
	if err != nil {
		return err
	}
	writer, err := outbox.NewWriter(outbox.Postgres, outbox.Config{})
	for err == nil {
		err = transfer(ctx, db, writer, func(tx *sql.Tx) error {
			time.Sleep(rand.N(2 * linger())) // the other producer's later ids commit first
			if rand.N(10) == 0 {
				return tx.Rollback()
			}
			return tx.Commit()
		})
	}
	return err
}

// linger is how long a producer's transaction stays open on average, which sets the load.
func linger() time.Duration {
	if tier.Soaking() {
		return 20 * time.Millisecond
	}
	return 200 * time.Millisecond
}
