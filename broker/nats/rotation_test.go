package nats_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// refusals counts the calls of a broker whose first event failed.
type refusals struct {
	*nats.Broker
	n atomic.Int64
}

func (b *refusals) Publish(ctx context.Context, events []relay.Event) []error {
	errs := b.Broker.Publish(ctx, events)
	if errs[0] != nil {
		b.n.Add(1)
	}
	return errs
}

// TestS75_PasswordRotatedUnderLoad: the server reads a new password, over TLS and
// while events flow, before the relay has it. Nothing is charged with that, and
// the relay goes on by itself when its file holds the new one.
func TestS75_PasswordRotatedUnderLoad(t *testing.T) {
	t.Parallel()
	login := testenv.NATSConfig{User: "relay", Password: "first", TLS: true}
	server := testenv.StartNATS(t, login)
	file := adaptertest.TempFile(t, server.URL())
	b := &refusals{Broker: newBroker(t, nats.Config{URLFile: file, TLS: nats.TLS{CAFile: server.CAFile()}, CreateStream: true})}
	db := memory.New(memory.Config{Name: "db"})
	adaptertest.RunRelay(t, db, b, relay.Config{Routes: []relay.Route{{MaxAttempts: 5, OnFailure: relay.OnFailureDeadLetter}}})
	written, writing := 0, true
	// until writes events until done says true.
	until := func(what string, done func() bool) {
		t.Helper()
		for end := time.Now().Add(patience); !done(); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("no %s", what)
			}
			if writing && len(db.Pending()) < 500 {
				db.Insert(relay.Row{Key: relay.Key{Topic: "s75", Key: fmt.Sprint("key-", written%20)}, Payload: fmt.Append(nil, written)})
				written++
			}
		}
	}
	until("delivered events", func() bool { return len(db.Delivered()) >= 100 })
	login.Password = "second"
	server.Reload(login)
	until("refused calls", func() bool { return b.n.Load() >= 5 })
	adaptertest.WriteFile(t, file, server.URL())
	before := written
	until("events delivered with the new password", func() bool { return len(db.Delivered()) > before })
	writing = false
	until("delivered rest", func() bool { return len(db.Delivered()) == written })

	if dead := db.Dead(); len(dead) > 0 {
		t.Errorf("%d dead letters of a password, the first: %+v", len(dead), dead[0])
	}
	js := connect(t, server.URL(), natsgo.RootCAs(server.CAFile()))
	s, err := js.Stream(t.Context(), "s75")
	must(t, err)
	if n := s.CachedInfo().State.Msgs; n < uint64(written) {
		t.Errorf("%d messages of %d events", n, written)
	}
}
