package consumer_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// timingOut is a client whose broker takes back each message once the test says so.
type timingOut struct {
	consumer.Client
	lost  chan struct{}
	asked atomic.Int64
}

func (c *timingOut) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	first := c.asked.Add(1) == 1
	deliveries, err := c.Client.Receive(ctx, limit)
	if first && err == nil {
		deliveries[0].Lost = c.lost
	}
	return deliveries, err
}

func TestRun_TakesNoMessageWhileTheDatabaseFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	proxy := testenv.Proxy(t, testenv.Postgres(t).Addr())
	settings, err := pgx.ParseConfig(proxy.URL(t, w.url))
	testutil.Must(t, err)
	var connects atomic.Int64
	w.db = stdlib.OpenDB(*settings, stdlib.OptionBeforeConnect(func(context.Context, *pgx.ConnConfig) error {
		connects.Add(1)
		return nil
	}))
	t.Cleanup(func() { w.db.Close() })
	client := &timingOut{Client: w.queue.Open(), lost: make(chan struct{})}
	c, _ := w.start(t, note, func(cfg *consumer.Config) { cfg.Client, cfg.Messages = client, 1 })
	testutil.Eventually(t, "the consumer has started", func() bool { return client.asked.Load() == 1 })
	proxy.Refuse()
	w.send("k", "1")
	testutil.Eventually(t, "the outage is noticed", func() bool { return c.Status().Database != "" })
	close(client.lost)
	testutil.Eventually(t, "the message is handed back", func() bool { return c.Status().Returned == 1 })
	before := connects.Load()
	testutil.Eventually(t, "the database is tried again", func() bool { return connects.Load() > before+1 })
	if n := client.asked.Load(); n != 1 {
		t.Errorf("%d requests for messages", n)
	}
	proxy.Resume()
	testutil.Eventually(t, "the event is applied", func() bool { return c.Status().Applied == 1 })
}
