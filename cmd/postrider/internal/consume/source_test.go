package consume

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
)

// idleSource counts the requests for messages, and has none.
type idleSource struct {
	consumer.Client
	asked atomic.Int64
}

func (s *idleSource) Receive(ctx context.Context, _ int) ([]consumer.Delivery, error) {
	s.asked.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSource_TakesNoMessageWhileTheDatabaseFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &idleSource{}
		r := New(Config{Source: client, Logger: slog.New(slog.DiscardHandler)})
		r.follower.outage.Fail(time.Now(), errors.New("connection refused"))
		r.source.request(t.Context(), 10)
		time.Sleep(time.Hour)
		if n := client.asked.Load(); n != 0 {
			t.Errorf("%d requests during the outage", n)
		}
		r.follower.outage.Succeed()
		time.Sleep(time.Second)
		if n := client.asked.Load(); n != 1 {
			t.Errorf("%d requests after the outage", n)
		}
	})
}
