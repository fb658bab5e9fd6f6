//go:build unix

package consumertest

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver of the suite's database

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// ledger is a consumer's database with what it has applied, in the order in which it
// did.
type ledger struct {
	db  *sql.DB
	url string
}

func newLedger(t testing.TB) *ledger {
	t.Helper()
	url := testenv.Postgres(t).Database(t)
	db, err := sql.Open("pgx", url)
	testutil.Must(t, err)
	t.Cleanup(func() { db.Close() }) //nolint:errcheck // the database is dropped
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, outbox.Postgres, outbox.Names{}, outbox.MigrationOptions{InboxOnly: true}))
	script.WriteString("\nCREATE TABLE applied (n bigserial PRIMARY KEY, id text NOT NULL, key text NOT NULL);")
	if _, err := db.ExecContext(t.Context(), script.String()); err != nil {
		t.Fatal(err)
	}
	return &ledger{db, url}
}

// column reads the texts of a query.
func (l *ledger) column(t testing.TB, query string) []string {
	t.Helper()
	all, err := sqldialect.Collect(t.Context(), l.db, query, nil, sqldialect.Value[string])
	testutil.Must(t, err)
	return all
}

func (l *ledger) applied(t testing.TB) []string {
	t.Helper()
	return l.column(t, `SELECT id FROM applied ORDER BY n`)
}

// handler is what a user writes. It may be given another that runs before the change.
type handler func(ctx context.Context, tx *sql.Tx, e consumer.Event) error

func note(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
	_, err := tx.ExecContext(ctx, `INSERT INTO applied (id, key) VALUES ($1, $2)`, e.ID, e.Key)
	return err
}

// process is one consumer with a client and a pool of its own, as in a process of its
// own.
type process struct {
	*consumer.Consumer
	client *mortal
	kill   func(consumer.Client)
	cancel context.CancelFunc
	ended  chan error
}

// start runs a consumer until it is stopped or killed, at the latest after the test.
func (s *Source) start(t testing.TB, l *ledger, apply handler, change ...func(*consumer.Config)) *process {
	t.Helper()
	p := &process{client: &mortal{Client: s.Open(t)}, kill: s.Kill, ended: make(chan error, 1)}
	db, err := sql.Open("pgx", l.url)
	testutil.Must(t, err)
	db.SetMaxIdleConns(32)
	cfg := consumer.Config{
		Name: "suite", Client: p.client, Dialect: outbox.Postgres, Handler: consumer.SQL(db, apply), Concurrency: 8,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	if e, ok := p.client.Client.(consumer.Extender); ok {
		cfg.Client = &mortalExtender{p.client, e}
	}
	for _, c := range change {
		c(&cfg)
	}
	if p.Consumer, err = consumer.New(cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	p.cancel = cancel
	go func() {
		err := p.Run(ctx)
		db.Close() //nolint:errcheck // nothing uses it any more
		p.ended <- err
	}()
	t.Cleanup(func() { p.stop(t) })
	return p
}

// stop ends the consumer as a deployment does. Twice is once.
func (p *process) stop(t testing.TB) {
	t.Helper()
	if p.cancel == nil {
		return
	}
	p.cancel()
	p.cancel = nil
	select {
	case err := <-p.ended:
		if err != nil {
			t.Errorf("run: %v", err)
		}
	case <-time.After(patience):
		t.Error("a consumer did not stop")
	}
	if err := p.client.Close(context.WithoutCancel(t.Context())); err != nil {
		t.Errorf("close: %v", err)
	}
}

// die ends it as SIGKILL does: from one moment on its client says nothing more to the
// broker. What its transactions do in that moment is left to chance.
func (p *process) die(t testing.TB) {
	t.Helper()
	if p.cancel == nil {
		return
	}
	p.client.dead.Store(true)
	p.kill(p.client.Client)
	p.stop(t)
}

// mortal is a client that can fall silent.
type mortal struct {
	consumer.Client
	dead atomic.Bool
}

func (m *mortal) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	deliveries, err := m.Client.Receive(ctx, limit)
	for i := range deliveries {
		deliveries[i].Receipt = &mortalReceipt{deliveries[i].Receipt, m}
	}
	if m.dead.Load() {
		return nil, fmt.Errorf("the process is dead")
	}
	return deliveries, err
}

type mortalReceipt struct {
	consumer.Receipt
	of *mortal
}

func (r *mortalReceipt) Ack(ctx context.Context) error {
	if r.of.dead.Load() {
		return nil
	}
	return r.Receipt.Ack(ctx)
}

func (r *mortalReceipt) Return(ctx context.Context) error {
	if r.of.dead.Load() {
		return nil
	}
	return r.Receipt.Return(ctx)
}

type mortalExtender struct {
	*mortal
	consumer.Extender
}

func (m *mortalExtender) Extend(ctx context.Context, receipts []consumer.Receipt) error {
	if m.dead.Load() {
		return nil
	}
	own := make([]consumer.Receipt, len(receipts))
	for i, r := range receipts {
		own[i] = r.(*mortalReceipt).Receipt
	}
	return m.Extender.Extend(ctx, own)
}

var killCases = []testCase{
	{"a stop under load finishes what runs and hands back the rest", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		sent := s.sendMany(t, "e", 100, 20)
		var began, ended atomic.Int64
		p := s.start(t, l, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			began.Add(1)
			defer ended.Add(1)
			xtime.Sleep(ctx, 20*time.Millisecond)
			if ctx.Err() != nil {
				t.Error("a handler was cut short")
			}
			return note(ctx, tx, e)
		})
		eventually(t, "handlers run", func() bool { return began.Load() > 10 })
		p.stop(t)
		status := p.Status()
		if began.Load() != ended.Load() || status.Applied != ended.Load() || status.InHand != 0 {
			t.Errorf("%d handlers began, %d ended, %+v", began.Load(), ended.Load(), status)
		}
		s.start(t, l, note)
		l.expect(t, h, sent)
	}},
	{"consumers that join and leave under load apply nothing twice", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		chaos(t, h, s, l, func(p *process) { p.stop(t) })
	}},
	{"S107 consumers that are killed under load apply each event once and in order", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		chaos(t, h, s, l, func(p *process) { p.die(t) })
	}},
}

// chaos sends while two consumers at a time run, the older of which is ended and
// replaced again and again.
func chaos(t *testing.T, h Harness, s *Source, l *ledger, end func(*process)) {
	const rounds, perRound = 4, 60
	slow := func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		xtime.Sleep(ctx, rand.N(4*time.Millisecond))
		return note(ctx, tx, e)
	}
	var sent []string
	older := s.start(t, l, slow)
	for round := range rounds {
		newer := s.start(t, l, slow)
		sent = append(sent, s.sendMany(t, fmt.Sprint("r", round), perRound, 5)...)
		goal := older.Status().Applied + newer.Status().Applied + rand.Int64N(perRound)
		began := time.Now()
		eventually(t, "some progress", func() bool {
			// A consumer may have nothing to do while it waits for what another had.
			return older.Status().Applied+newer.Status().Applied >= goal || time.Since(began) > 2*time.Second
		})
		end(older)
		older = newer
	}
	l.expect(t, h, sent)
}
