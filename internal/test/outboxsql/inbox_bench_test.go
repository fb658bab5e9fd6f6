package outboxsql

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/pgxinbox"
)

const benchConsumers = 32

// BenchmarkInbox measures what the inbox adds to a consumer's transaction: 32 consumers each
// book an amount to an account. The ways to do it take short turns in random order, so that a
// busy machine disturbs all alike.
func BenchmarkInbox(b *testing.B) {
	ctx, pool := b.Context(), benchAccounts(b)
	box, err := inbox.New(outbox.Postgres, inbox.Config{})
	must(b, err)
	ways := []struct {
		name  string
		apply func(m inbox.Message) error
	}{
		{"without", func(inbox.Message) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return benchBook(ctx, tx) })
		}},
		{"inbox", func(m inbox.Message) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				_, err := box.Process(ctx, outbox.Pgx(tx), "bench", m, func(ctx context.Context) error { return benchBook(ctx, tx) })
				return err
			})
		}},
		{"pgxinbox", func(m inbox.Message) error {
			_, err := pgxinbox.Process(ctx, pool, box, "bench", m, benchBook)
			return err
		}},
	}
	for _, way := range ways { // connects, and prepares the statements
		benchTurn(b, way.apply)
	}
	took := make([]time.Duration, len(ways))
	for b.Loop() {
		for _, i := range rand.Perm(len(ways)) {
			took[i] += benchTurn(b, ways[i].apply)
		}
	}
	b.ReportMetric(0, "ns/op")
	for i, way := range ways {
		b.ReportMetric(float64(b.N*benchMessages)/took[i].Seconds(), way.name+"/s")
		if i > 0 {
			b.ReportMetric(100*(took[i].Seconds()/took[0].Seconds()-1), "%"+way.name)
		}
	}
}

const benchMessages = 20 * benchConsumers // in one turn

// benchTurn returns how long the consumers take for a turn's messages.
func benchTurn(b *testing.B, apply func(inbox.Message) error) time.Duration {
	messages := make(chan inbox.Message, benchMessages)
	for range benchMessages {
		messages <- inbox.Message{ID: outbox.NewID().String()}
	}
	close(messages)
	begun := time.Now()
	var all sync.WaitGroup
	for range benchConsumers {
		all.Go(func() {
			for m := range messages {
				if err := apply(m); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return time.Since(begun)
}

func benchBook(ctx context.Context, tx pgx.Tx) error {
	account := rand.Int64N(10_000) + 1
	if _, err := tx.Exec(ctx, `UPDATE account SET balance = balance + 1 WHERE id = $1`, account); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `INSERT INTO booking (account, amount) VALUES ($1, 1)`, account)
	return err
}

func benchAccounts(b *testing.B) *pgxpool.Pool {
	url := testenv.StartPostgres(b, testenv.PGConfig{Settings: map[string]string{"fsync": "on"}}).Database(b)
	var text bytes.Buffer
	must(b, outbox.Print(&text, outbox.FormatSQL, outbox.Postgres, outbox.Names{}, outbox.MigrationOptions{}))
	text.WriteString(`CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL);
		INSERT INTO account SELECT generate_series(1, 10000), 0;
		CREATE TABLE booking (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, account int NOT NULL, amount bigint NOT NULL)`)
	cfg, err := pgxpool.ParseConfig(url)
	must(b, err)
	cfg.MaxConns = benchConsumers
	pool, err := pgxpool.NewWithConfig(b.Context(), cfg)
	must(b, err)
	b.Cleanup(pool.Close)
	if _, err := pool.Exec(b.Context(), text.String()); err != nil {
		b.Fatal(err)
	}
	return pool
}
