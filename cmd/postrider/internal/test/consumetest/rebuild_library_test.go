//go:build unix

package consumetest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer"
	natsconsumer "github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
)

// Nothing is simulated here. A seed draws the database, the keys, the handler's outages, the restarts
// of the consumer and the kills of the command, while events keep arriving.
func TestRebuild_KeepsItsInvariantsForAGoConsumer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	databases := []func(*testing.T) clitest.Database{clitest.NewPG, clitest.NewMariaDB, clitest.NewFileDB}
	for seed := range 20 {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			h := &libraryHistory{t: t, d: databases[seed%len(databases)](t).Migrated(t), in: newInflow(t), seed: uint64(seed)}
			h.play()
		})
	}
}

// libraryHistory has the Go consumers "billing", which is rebuilt, and "mail". Both log their events.
type libraryHistory struct {
	t    *testing.T
	d    clitest.Database
	in   inflow
	seed uint64
	keys []int // by event
}

func (h *libraryHistory) dice(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(h.seed, stream)) }

func drawPause(dice *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(dice.Int64N(int64(most)))
}

func (h *libraryHistory) play() {
	t, dice := h.t, h.dice(0)
	for _, table := range []string{"billing", "mail", "invoices"} {
		h.d.Exec(t, fmt.Sprintf("CREATE TABLE %s (place %s, id integer)", table, h.d.SerialKey()))
	}
	old := 20 + dice.IntN(40)
	for range old + 30 {
		h.keys = append(h.keys, dice.IntN(modelKeys))
	}
	ctx, stop := context.WithCancel(t.Context())
	var consumers, writer sync.WaitGroup
	defer consumers.Wait()
	defer stop()
	consumers.Go(func() { h.consume(ctx, "mail") })
	consumers.Go(func() { h.keepRestarting(ctx) })
	for n := range old {
		h.send(n)
	}
	before := h.await("billing", old)
	h.d.Exec(t, "UPDATE billing SET id = 0") // the bug that the rebuild repairs
	clitest.Eventually(t, func() bool { return clitest.Program(t, h.d.Env(), h.command("--dry-run")...).Code == clitest.ExitFine }, func() string { return "no preview" })

	writer.Go(func() {
		for n, dice := old, h.dice(1); n < len(h.keys) && xtime.Sleep(ctx, drawPause(dice, 500*time.Millisecond)); n++ {
			h.send(n)
		}
	})
	for range dice.IntN(3) {
		cmd, _ := clitest.StartProcess(t, h.d.Env(), h.command("--yes")...)
		xtime.Sleep(ctx, drawPause(dice, 5*time.Second))
		_ = cmd.Process.Kill() // it may have finished
		_ = cmd.Wait()
	}
	clitest.Contains(t, clitest.Program(t, h.d.Env(), h.command("--yes")...).Shown(), "rebuild finished")
	writer.Wait()

	if after := h.await("billing", len(h.keys)); !slices.Equal(after[:old], before) {
		t.Errorf("the read model had %v, and has %v", before, after)
	}
	h.await("mail", len(h.keys))
	h.await("invoices", len(h.keys))
}

func (h *libraryHistory) send(n int) { h.in.send(h.t, strconv.Itoa(n), strconv.Itoa(h.keys[n]), "{}") }

func (h *libraryHistory) command(flag string) []string {
	return []string{"rebuild", "--consumer", "billing", "--from", h.in.url, "--reset-sql", "DELETE FROM billing", flag}
}

// await returns a table's events once it has n. It must have each once, and each key in order.
func (h *libraryHistory) await(table string, n int) (ids []string) {
	clitest.Eventually(h.t, func() bool {
		ids = h.d.Texts(h.t, "SELECT id FROM "+table+" ORDER BY place")
		return len(ids) >= n
	}, func() string { return fmt.Sprint(table, " has ", ids) })
	next := map[int]int{}
	for _, id := range ids {
		event, _ := strconv.Atoi(id)
		if event < next[h.keys[event]] {
			h.t.Fatalf("%s has event %d twice or too late: %v", table, event, ids)
		}
		next[h.keys[event]] = event + 1
	}
	return ids
}

func (h *libraryHistory) keepRestarting(ctx context.Context) {
	dice := h.dice(2)
	for range dice.IntN(4) {
		life, end := context.WithTimeout(ctx, drawPause(dice, 6*time.Second))
		h.consume(life, "billing")
		end()
	}
	h.consume(ctx, "billing")
}

// consume applies one event at a time, so that the table's order is that of the inbox.
func (h *libraryHistory) consume(ctx context.Context, name string) {
	t, dialect := h.t, dialectOf(h.d)
	client, err := natsconsumer.New(natsconsumer.Config{URL: testenv.NATS(t).URL(), Stream: h.in.stream, Consumer: name})
	testutil.Must(t, err)
	defer closeSource(client)
	box, err := inbox.New(dialect, inbox.Config{})
	testutil.Must(t, err)
	var calls atomic.Uint64
	handler := consumer.SQL(h.d.Connect(t), func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		id := strings.TrimPrefix(e.ID, "urn:shop ")
		xtime.Sleep(ctx, 2*time.Millisecond) // SQLite's rounding can give the entries of two milliseconds one time
		if _, err := tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO %s (id) VALUES (%s)", name, id)); err != nil || name == "mail" {
			return err
		}
		first, err := box.Once(ctx, tx, e.ID, "invoice")
		if first {
			_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO invoices (id) VALUES (%s)", id))
		}
		if h.dice(100+calls.Add(1)).IntN(25) == 0 {
			return relay.RetryAfter(errors.New("an outage"), 10*time.Millisecond)
		}
		return err
	})
	c, err := consumer.New(consumer.Config{Name: name, Client: client, Dialect: dialect, Concurrency: 1, Handler: handler, Logger: slog.New(slog.DiscardHandler)})
	testutil.Must(t, err)
	if err := c.Run(ctx); err != nil && ctx.Err() == nil {
		t.Error(err)
	}
}
