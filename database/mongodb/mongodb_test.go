package mongodb_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider"
	queue "github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/database/mongodb"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// loopback is a broker that gives each event twice to the service's own subscription.
type loopback struct{ *queue.Queue }

func (l loopback) Publish(_ context.Context, events []relay.Event) []error {
	for _, e := range events {
		for range 2 {
			l.Send(e.Topic, wire.Message{ContentType: e.ContentType, Headers: e.Headers, Payload: e.Payload})
		}
	}
	return make([]error, len(events))
}

func (loopback) Close(context.Context) error { return nil }

func TestService_WritesRelaysAndConsumes(t *testing.T) {
	tier.Full(t)
	server, broker := testenv.MongoDB(t), loopback{queue.New(0)}
	db := mongotest.Open(t, server.Database(t))
	// The relay must use db, whichever database the URL names.
	svc, err := postrider.New(mongodb.Database(db, server.URL("", "other")), postrider.Config{Broker: broker, Names: outbox.Names{Prefix: "events"}})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(t.Context()))
	testutil.Must(t, db.CreateCollection(t.Context(), "steps"))
	billing, err := svc.Subscribe("billing", broker.Open())
	testutil.Must(t, err)
	postrider.On(billing, "step", func(ctx context.Context, tx *mongo.Session, n int, _ postrider.Event) error {
		if _, err := db.Collection("steps").InsertOne(ctx, bson.M{"n": n}); err != nil || n == 2 {
			return err
		}
		return svc.WriteJSON(ctx, tx, "orders", "17", "step", n+1)
	})

	if err := svc.WriteJSON(t.Context(), nil, "orders", "17", "step", 1); !errors.Is(err, outbox.ErrNoTransaction) {
		t.Errorf("without a session: %v", err)
	}
	testutil.Must(t, mongotest.Transact(t, db, func(ctx context.Context) error {
		return svc.WriteJSON(ctx, mongo.SessionFromContext(ctx), "orders", "17", "step", 1)
	}))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := svc.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	testutil.Eventually(t, "the second event and its duplicate", func() bool {
		return len(mongotest.Documents(t, db, "events_delivered", "seq")) >= 2 && broker.Len() == 0
	})
	if steps := mongotest.Documents(t, db, "steps", "n"); len(steps) != 2 {
		t.Errorf("steps: %v", steps)
	}
}
