package adopted

import (
	"context"
	"database/sql"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/internal/horizon"
)

// slowWithoutFloors makes a relay ask for floors, and keeps the horizon of its last fetch.
type slowWithoutFloors struct {
	*Store
	high atomic.Int64
}

func (s *slowWithoutFloors) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	if q.Floors == nil {
		f.Took = 50 * time.Millisecond
	}
	s.high.Store(q.High.Int())
	return f, err
}

func TestARelayWithFloorsDeliversOldRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "status", "INSERT INTO %s (payload, status) VALUES ('replayed', 'sent'), ('draft', 'draft')")
	f.deliver(2 * horizon.EdgeIDs)
	f.d.connect = func(t testing.TB) *sql.DB { return openPostgres(t, f.d.url) } // the tracer is not safe for concurrent use
	store, broker := &slowWithoutFloors{Store: f.d.store(t, f.s.cfg)}, memory.NewBroker(memory.ServerConfig{})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: store}}, Brokers: map[string]driver.Broker{"default": broker}, Routes: []spec.Route{{}},
	})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	defer func() {
		stop()
		must(t, <-done)
	}()
	testutil.Eventually(t, "a fetch with floors", func() bool { return store.high.Load() > 2*horizon.EdgeIDs })

	f.exec("UPDATE %s SET status = 'new' WHERE payload = 'draft'")
	f.write("next")
	testutil.Eventually(t, "two events", func() bool { return len(broker.Log()) >= 2 })
	f.exec("UPDATE %s SET status = 'new' WHERE payload = 'replayed'")
	testutil.Eventually(t, "the replay", func() bool { return len(broker.Log()) >= 3 })
	var got []string
	for _, e := range broker.Log() {
		got = append(got, string(e.Payload))
	}
	if want := []string{"draft", "next", "replayed"}; !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}
