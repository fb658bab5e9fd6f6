package migrate

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// PublishArgs is the guide's job.
type PublishArgs struct {
	EventID string          `json:"event_id"`
	Topic   string          `json:"topic"`
	Key     string          `json:"key"`
	Payload json.RawMessage `json:"payload"`
}

// Kind implements [river.JobArgs].
func (PublishArgs) Kind() string { return "publish" }

type publisher struct {
	river.WorkerDefaults[PublishArgs]
	deliver func(message)
}

func (p *publisher) Work(_ context.Context, job *river.Job[PublishArgs]) error {
	p.deliver(received(job.Args.EventID, job.Args.Topic, "", job.Args.Payload))
	return nil
}

func TestRiver(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := &story{pg: pg, url: pg.Database(t), guide: readGuide(t, "From River jobs"), route: relay.Route{Format: "raw"}, unordered: true}
	pool := connect(t, s.url)
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	testutil.Must(t, err)
	if _, err := migrator.Migrate(t.Context(), rivermigrate.DirectionUp, nil); err != nil {
		t.Fatal(err)
	}
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{})
	testutil.Must(t, err)
	s.write = func(ctx context.Context, tx pgx.Tx, f fact) error {
		_, err := client.InsertTx(ctx, tx, PublishArgs{f.id, "orders", f.key, json.RawMessage(f.payload())}, nil)
		return err
	}
	s.old = func(ctx context.Context, deliver func(message)) error { return work(ctx, pool, deliver) }
	s.left = func(ctx context.Context) (int, error) { return s.count(ctx, s.guide.step(t, "what is left")) }
	s.read = func(e relay.Event) message {
		return received(e.Headers["event-id"], e.Destination, list(e.Headers, "event-id"), e.Payload)
	}
	s.want = func(f fact) message { return message{fact: f, topic: "orders", payload: f.jsonb()} }
	s.run(t)
}

// work runs River's workers.
func work(ctx context.Context, pool *pgxpool.Pool, deliver func(message)) error {
	workers := river.NewWorkers()
	river.AddWorker(workers, &publisher{deliver: deliver})
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 10}},
		Workers:           workers,
		FetchCooldown:     5 * time.Millisecond,
		FetchPollInterval: 20 * time.Millisecond,
		Logger:            slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	whole := context.WithoutCancel(ctx)
	if err := client.Start(whole); err != nil {
		return err
	}
	<-ctx.Done()
	return client.Stop(whole)
}
