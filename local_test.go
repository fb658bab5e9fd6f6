//go:build unix

package postrider_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/consumer"
	queue "github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/outboxtest"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// shop is a migrated service with local handlers.
type shop[T any] struct {
	*postrider.Service[T]
	app[T]
	t   *testing.T
	log testutil.Buffer
}

func newShop[T any](t *testing.T, a app[T], cfg postrider.Config) *shop[T] {
	s := &shop[T]{app: a, t: t}
	cfg.Local, cfg.Logger = "billing", s.log.Logger()
	var err error
	s.Service, err = postrider.New(a.database, cfg)
	testutil.Must(t, err)
	t.Cleanup(func() {
		s.Close()
		if t.Failed() {
			t.Log(&s.log)
		}
	})
	testutil.Must(t, s.Migrate(patient(t)))
	return s
}

func event(key, eventType string, payload any) outbox.Event {
	return outbox.Event{ID: outbox.NewID(), Topic: "orders", Key: key, Type: eventType, Payload: fmt.Append(nil, payload)}
}

func (s *shop[T]) commit(events ...outbox.Event) {
	s.t.Helper()
	tx, end := s.begin()
	testutil.Must(s.t, s.Write(s.t.Context(), tx, events...))
	end(true)
}

func (s *shop[T]) run(statement string) {
	s.t.Helper()
	tx, end := s.begin()
	testutil.Must(s.t, s.exec(s.t.Context(), tx, statement))
	end(true)
}

// drain makes one pass, which must leave nothing.
func (s *shop[T]) drain(delivered, dead int64) {
	s.t.Helper()
	report, err := s.Drain(patient(s.t))
	testutil.Must(s.t, err)
	if report.Delivered != delivered || report.Dead != dead || len(report.Left) > 0 {
		s.t.Fatalf("report %+v, want %d delivered and %d dead", report, delivered, dead)
	}
}

func attempts(n int) func(*consumer.Config) { return func(c *consumer.Config) { c.MaxAttempts = n } }

func postgresApp(t *testing.T, conns int32) app[pgx.Tx] {
	return pgxApp(t, poolConfig(t, testenv.Postgres(t).Database(t), conns))
}

func TestLocal_AppliesOnceAndInOrderBesideABroker(t *testing.T) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) { besideABroker(t, sqliteApp(t)) })
	t.Run("pgxpool", func(t *testing.T) { besideABroker(t, postgresApp(t, 1)) })
	t.Run("mariadb", func(t *testing.T) { besideABroker(t, mysqlApp(t)) })
	t.Run("mongodb", func(t *testing.T) {
		a, _ := mongoApp(t)
		besideABroker(t, a)
	})
}

// The handler's change is an event for the broker, which so shows what has committed.
func besideABroker[T any](t *testing.T, a app[T]) {
	t.Parallel()
	broker := memory.NewBroker(memory.ServerConfig{})
	s := newShop(t, a, postrider.Config{Broker: broker, LocalTopics: []string{"ord*"}, LocalOptions: attempts(1)})
	postrider.On(s.Local(), "placed", func(ctx context.Context, tx T, n int, e postrider.Event) error {
		if err := s.WriteJSON(ctx, tx, "invoices", e.Key, "created", n); err != nil {
			return err
		}
		switch n {
		case -1:
			return errors.New("no stock")
		case -2:
			panic("a bug")
		case -3:
			runtime.Goexit()
		case -4:
			return os.Remove(filepath.Join(t.TempDir(), "absent"))
		}
		return nil
	})
	var mailed []int
	postrider.OnWithoutTx(s.Local(), "p*", func(_ context.Context, n int, _ postrider.Event) error {
		if n < 0 {
			return errors.New("no such address")
		}
		mailed = append(mailed, n)
		return nil
	})
	first := event("k", "placed", 1)
	s.commit(first, event("k", "paid", -7), event("k", "paid", 7))
	for _, n := range []any{-1, -2, 2, -3, -4, `"text"`, 3} {
		s.commit(event("k", "placed", n))
	}
	s.drain(7, 6)
	s.commit(first) // as after a crash between the handler's commit and the relay's
	s.drain(1, 0)

	var invoices []string
	for _, e := range broker.Log() {
		invoices = append(invoices, string(e.Payload))
	}
	if !slices.Equal(invoices, []string{"1", "2", "3"}) || !slices.Equal(mailed, []int{7}) {
		t.Errorf("invoices %v and mails %v, want [1 2 3] and [7]", invoices, mailed)
	}

	var recorder outboxtest.Recorder
	testutil.Must(t, s.WriteTx(t.Context(), &recorder, first))
	if err := s.WriteTx(t.Context(), &recorder, outbox.Event{}); err == nil || len(recorder.Events()) != 1 {
		t.Errorf("an event without a topic: %v, with %d events recorded", err, len(recorder.Events()))
	}
	if err := s.WriteTx(t.Context(), nil, first); !errors.Is(err, outbox.ErrNoTransaction) {
		t.Errorf("without a transaction: %v", err)
	}
}

func TestLocal_AFailureUsesAnAttemptAndSaysWhy(t *testing.T) {
	t.Parallel()
	a := sqliteApp(t)
	var seen []int
	for pass := range 3 { // each is a new process
		s := newShop(t, a, postrider.Config{Relay: func(c *relay.Config) {
			c.Routes = []relay.Route{{MaxAttempts: 3, Retry: relay.Retry{First: time.Hour}}}
		}})
		postrider.On(s.Local(), "placed", func(_ context.Context, _ *sql.Tx, card string, e postrider.Event) error {
			seen = append(seen, e.Attempt)
			if e.Attempt == 2 {
				panic("cannot charge " + card)
			}
			return errors.New("cannot charge " + card[:4])
		})
		if pass == 0 {
			s.commit(event("k1", "placed", `"4111 1111 1111 1111"`), event("k2", "of the next release", 1))
		}
		if pass == 2 {
			s.Local().Ignore("of the next release")
		}
		s.run("UPDATE outbox SET retry_at = 1 WHERE retry_at IS NOT NULL")
		report, err := s.Drain(patient(t))
		testutil.Must(t, err)
		if waits := len(report.Left) > 0; waits != (pass < 2) {
			t.Errorf("pass %d: %+v", pass, report)
		}
		log := s.log.String()
		if !strings.Contains(log, "cannot charge") || strings.Contains(log, "4111 1111") {
			t.Errorf("pass %d: the log must have the cause and no payload", pass)
		}
		if hasStack := strings.Contains(log, "local_test.go"); hasStack != (pass == 1) {
			t.Errorf("pass %d: the log has a stack: %t", pass, hasStack)
		}
	}
	dead := a.count("SELECT count(*) FROM outbox_dead WHERE attempts = 3 AND cause = 'cannot charge ***'")
	if delivered := a.count("SELECT count(*) FROM outbox_delivered"); !slices.Equal(seen, []int{1, 2, 3}) || dead != 1 || delivered != 1 {
		t.Errorf("attempts %v, %d dead letters with the cause and %d delivered, want [1 2 3], 1 and 1", seen, dead, delivered)
	}
}

func TestLocal_NeitherAConflictNorALostConnectionUsesAnAttempt(t *testing.T) {
	t.Parallel()
	s := newShop(t, postgresApp(t, 2), postrider.Config{LocalOptions: attempts(1)})
	var calls atomic.Int64
	postrider.On(s.Local(), "placed", func(ctx context.Context, tx pgx.Tx, _ int, _ postrider.Event) error {
		switch calls.Add(1) {
		case 1, 2, 3:
			return &pgconn.PgError{Code: "40001"}
		case 5: // the commit then fails
			_, _ = tx.Exec(ctx, "SELECT pg_terminate_backend(pg_backend_pid())")
		}
		return nil
	})
	s.commit(event("k", "placed", 1))
	s.drain(1, 0)
	s.commit(event("k", "placed", 2))
	start(t, s.Service)
	testutil.Eventually(t, "an empty outbox", func() bool { return s.count("SELECT count(*) FROM outbox") == 0 })
	if applied := s.count("SELECT count(*) FROM inbox"); applied != 2 || calls.Load() != 6 {
		t.Errorf("%d events applied in %d calls, want 2 in 6", applied, calls.Load())
	}
}

func TestLocal_AnImplicitCommitIsADeadLetter(t *testing.T) {
	t.Parallel()
	s := newShop(t, mysqlApp(t), postrider.Config{})
	postrider.On(s.Local(), "placed", func(ctx context.Context, tx *sql.Tx, _ int, _ postrider.Event) error {
		return s.exec(ctx, tx, "CREATE TABLE commits_the_inbox_row (n integer)")
	})
	s.commit(event("k", "placed", 1))
	s.drain(0, 1)
}

func TestLocal_TransactionsLeaveRoomForTheApplicationAndOtherHandlers(t *testing.T) {
	t.Parallel()
	s := newShop(t, postgresApp(t, 4), postrider.Config{})
	var begun, mailed atomic.Int64
	proceed, release := context.WithCancel(t.Context())
	defer release()
	postrider.On(s.Local(), "placed", func(context.Context, pgx.Tx, int, postrider.Event) error {
		if begun.Add(1) > 40 { // the relay now offers as many as it may
			<-proceed.Done()
		}
		return nil
	})
	postrider.OnWithoutTx(s.Local(), "mail", func(context.Context, int, postrider.Event) error {
		mailed.Add(1)
		return nil
	})
	var backlog []outbox.Event
	for range 320 {
		backlog = append(backlog, event("", "placed", 1))
	}
	s.commit(backlog...)
	start(t, s.Service)
	testutil.Eventually(t, "two waiting handlers", func() bool { return begun.Load() >= 42 })
	s.commit(outbox.Event{Topic: "mails", Type: "mail", Payload: []byte("1")})
	testutil.Eventually(t, "the mail", func() bool { return mailed.Load() == 1 })
	if n := begun.Load() - 40; n != 2 {
		t.Errorf("%d transactions at once, want 2", n)
	}
	release()
	testutil.Eventually(t, "all events", func() bool { return s.count("SELECT count(*) FROM inbox") == 320 })
}

func TestLocal_ASlowTransactionOnSQLiteKeepsTheLease(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newShop(t, sqliteApp(t), postrider.Config{})
	postrider.On(s.Local(), "placed", func(ctx context.Context, _ *sql.Tx, _ int, _ postrider.Event) error {
		time.Sleep(12 * time.Second) // longer than a relay's usual lease
		return ctx.Err()
	})
	s.commit(event("k", "placed", 1))
	s.drain(1, 0)
}

func TestLocal_CompetingClaims(t *testing.T) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) { compete(t, sqliteApp(t)) })
	t.Run("pgxpool", func(t *testing.T) { tier.Full(t); compete(t, postgresApp(t, 2)) })
	t.Run("mariadb", func(t *testing.T) { tier.Full(t); compete(t, mysqlApp(t)) })
}

func compete[T any](t *testing.T, a app[T]) {
	for i, onError := range []string{relay.OnErrorStop, relay.OnErrorContinue} {
		s := newShop(t, a, postrider.Config{Relay: func(c *relay.Config) {
			c.Databases[0].Claim, c.Databases[0].OnError = relay.ClaimCompeting, onError
		}})
		postrider.On(s.Local(), "step", func(ctx context.Context, tx T, n int, e postrider.Event) error {
			if n == 2 {
				return nil
			}
			return s.Write(ctx, tx, event(e.Key, "step", n+1)) // the claim must not lock this out
		})
		s.commit(event("a", "step", 1), event("b", "step", 1), event("c", "step", 1))
		s.drain(6, 0)
		if applied := a.count("SELECT count(*) FROM inbox"); applied != 6*(i+1) {
			t.Errorf("%s: the inbox has %d rows", onError, applied)
		}
	}
}

func TestLocal_PrunesOnlyItsOldEntries(t *testing.T) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) { prune(t, sqliteApp(t), "1") })
	t.Run("pgxpool", func(t *testing.T) { prune(t, postgresApp(t, 1), "'2020-01-01'") })
	t.Run("mariadb", func(t *testing.T) { tier.Full(t); prune(t, mysqlApp(t), "'2020-01-01'") })
	t.Run("mongodb", func(t *testing.T) {
		tier.Full(t)
		a, db := mongoApp(t)
		for range 2 {
			s := newShop(t, a, postrider.Config{})
			_, err := db.Collection("inbox").UpdateMany(t.Context(), bson.M{}, bson.M{"$set": bson.M{"applied_at": time.Unix(1, 0)}})
			testutil.Must(t, err)
			applyOne(s)
		}
		if left := mongotest.Documents(t, db, "inbox", "_id"); len(left) != 2 || !strings.Contains(fmt.Sprint(left), "postrider:pruned") {
			t.Errorf("the inbox has %v, want the new entry and the record of the prune", left)
		}
	})
}

func applyOne[T any](s *shop[T]) {
	s.Local().Handle("*", func(context.Context, T, postrider.Event) error { return nil })
	s.commit(event("k", "placed", 1))
	s.drain(1, 0)
}

func prune[T any](t *testing.T, a app[T], longAgo string) {
	s := newShop(t, a, postrider.Config{})
	rows := []string{fmt.Sprintf("('shipping', '5', %s)", longAgo)}
	for i := range 10_000 {
		rows = append(rows, fmt.Sprintf("('billing', '%d', %s)", i, longAgo))
	}
	s.run("INSERT INTO inbox (consumer, identity, applied_at) VALUES " + strings.Join(rows, ", "))
	applyOne(s)
	if left, own := a.count("SELECT count(*) FROM inbox"), a.count("SELECT count(*) FROM inbox WHERE consumer = 'billing'"); left != 3 || own != 1 {
		t.Errorf("%d entries are left, %d of them its own; want 3 and 1", left, own)
	}
	if records := a.count("SELECT count(*) FROM inbox WHERE consumer = 'postrider:pruned'"); records != 1 {
		t.Errorf("%d records of the prune, want 1", records)
	}
}

func TestLocal_RefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	refused := func(want string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	a := sqliteApp(t)
	for want, cfg := range map[string]postrider.Config{
		"set Config.Local":               {LocalTopics: []string{"orders"}},
		"LocalTopics is empty":           {Local: "billing", LocalTopics: []string{""}},
		"no route leads to the handlers": {Local: "billing", Broker: memory.NewBroker(memory.ServerConfig{})},
		`the format "raw"`:               {Local: "billing", Relay: func(c *relay.Config) { c.Routes[0].Format = "raw" }},
		"several branches":               {Local: "billing", Relay: func(c *relay.Config) { c.Routes[0].Branches = []relay.Branch{{Name: "a"}, {Name: "b"}} }},
		"set only one":                   {Local: "billing", Relay: func(c *relay.Config) { c.PublishTimeout = time.Second }, LocalOptions: func(c *consumer.Config) { c.Timeout = time.Hour }},
		"negative":                       {Local: "billing", LocalOptions: func(c *consumer.Config) { c.Concurrency = -1 }},
	} {
		cfg.Logger = slog.New(slog.DiscardHandler)
		_, err := postrider.New(a.database, cfg)
		refused(want, err)
	}
	s := newShop(t, a, postrider.Config{})
	_, err := s.Subscribe("billing", queue.New(0).Open())
	refused("the name of the local handlers", err)
	_, err = s.Drain(patient(t))
	refused("has no handler", err)

	s.run("DROP TABLE inbox")
	s.Local().Ignore("viewed")
	s.commit(event("k", "viewed", 1))
	s.drain(1, 0) // only transactions need the inbox
	postrider.On(s.Local(), "placed", func(context.Context, *sql.Tx, int, postrider.Event) error { return nil })
	refused("postrider migrate up", s.Run(patient(t)))
}

func TestLocal_APayloadThatDoesNotDecodeWaitsForTheNextVersion(t *testing.T) {
	t.Parallel()
	a := sqliteApp(t)
	old := newShop(t, a, postrider.Config{})
	postrider.OnWithoutTx(old.Local(), "placed", func(context.Context, int, postrider.Event) error { return nil })
	old.commit(event("k", "placed", 9.99), event("k", "placed", 10))
	start(t, old.Service)
	testutil.Eventually(t, "a failure", func() bool { return a.count("SELECT count(*) FROM outbox WHERE attempts = 0") < 2 })
	old.Close()

	next := newShop(t, a, postrider.Config{})
	var amounts []float64
	postrider.OnWithoutTx(next.Local(), "placed", func(_ context.Context, amount float64, _ postrider.Event) error {
		amounts = append(amounts, amount)
		return nil
	})
	next.run("UPDATE outbox SET retry_at = 1 WHERE retry_at IS NOT NULL")
	next.drain(2, 0)
	if !slices.Equal(amounts, []float64{9.99, 10}) {
		t.Errorf("handled %v, want [9.99 10]", amounts)
	}
}

func TestLocal_DrainNamesAHungEventAndTriesItOnce(t *testing.T) {
	t.Parallel()
	s := newShop(t, sqliteApp(t), postrider.Config{LocalOptions: func(c *consumer.Config) { c.Timeout = time.Second }})
	var calls atomic.Int64
	postrider.OnWithoutTx(s.Local(), "placed", func(ctx context.Context, _ int, _ postrider.Event) error {
		calls.Add(1)
		<-ctx.Done()
		return ctx.Err()
	})
	hung := event("k", "placed", 1)
	s.commit(hung)
	report, err := s.Drain(patient(t))
	testutil.Must(t, err)
	if calls.Load() != 1 || len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "no answer from the handler") {
		t.Errorf("after %d calls: %+v", calls.Load(), report)
	}
	if !strings.Contains(s.log.String(), hung.ID.String()) {
		t.Error("the log does not name the event")
	}
}
