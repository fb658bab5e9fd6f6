package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// rereads is a store that counts how often fetches bring each row.
type rereads struct {
	*memory.Store
	mu    sync.Mutex
	times map[storeapi.RowID]int
}

func (s *rereads) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	time.Sleep(5 * time.Millisecond)
	f, err := s.Store.Fetch(ctx, q)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range f.Rows {
		s.times[f.Rows[i].ID]++
	}
	return f, err
}

// most returns the highest count since the last call.
func (s *rereads) most() (most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.times {
		most = max(most, n)
	}
	clear(s.times)
	return most
}

// stalling is a paced broker that stops answering for a time. It reports the events that it then has.
type stalling struct {
	paced
	from, until time.Time
	stuck       func(relay.Event)
}

func (d stalling) Publish(ctx context.Context, events []relay.Event) []error {
	errs := d.paced.Publish(ctx, events)
	if time.Now().After(d.from) && time.Now().Before(d.until) {
		for _, e := range events {
			d.stuck(e)
		}
		time.Sleep(time.Until(d.until))
	}
	return errs
}

func TestEviction_RowsAreNotFetchedAgainWhileTheirDestinationStalls(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const leavesBusyKeys, leavesFewRows = 16, 75
	for seed := range uint64(240) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed != leavesBusyKeys && seed != leavesFewRows {
				tier.Full(t)
			}
			inBubble(t, func(t *testing.T) { stallWithBacklog(t, seed) })
		})
	}
}

// Each seed gives the backlog another shape: rows behind the keys in flight, a long key and single rows.
func stallWithBacklog(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	w := newWorld(t, memory.ServerConfig{Destination: func(e relay.Event) string { return e.Topic }})
	store := &rereads{Store: w.db.Connect(), times: map[storeapi.RowID]int{}}
	behind, stall := rng.IntN(3), time.Now().Add(time.Duration(500+rng.IntN(2500))*time.Millisecond)
	broker := stalling{
		paced: paced{Broker: w.broker.Connect(), call: 100 * time.Millisecond, concurrency: 64 * rng.IntN(2)},
		from:  stall, until: stall.Add(4 * time.Second),
		stuck: func(e relay.Event) { w.write(e.Topic, []string{e.Key}, behind) },
	}
	w.node(nil, func(c *relay.Config) {
		c.Databases[0].Store, c.Databases[0].Batch, c.Brokers["default"] = store, 100, broker
		c.Databases[0].PollInterval = 20 * time.Millisecond
	})
	singles := func(topic string, rows int) {
		for range rows {
			w.write(topic, []string{fmt.Sprint(rng.Int())}, 1)
		}
	}
	w.write("orders", []string{"steady"}, rng.IntN(60))
	for rate := 1 + rng.IntN(30); time.Now().Before(stall); time.Sleep(50 * time.Millisecond) {
		singles("orders", rate)
	}
	time.Sleep(200 * time.Millisecond)
	for other := range rng.IntN(8) {
		singles(fmt.Sprint("other", other), 25)
	}
	w.write("orders", []string{"long"}, 200*rng.IntN(2))
	singles("orders", 300)
	time.Sleep(time.Second)
	store.most()
	time.Sleep(time.Second)
	if most := store.most(); most > 3 {
		t.Errorf("a row was fetched %d times in a second in which no batch returned", most)
	}
}

// The store writes a dead letter only under a lease, so the event would be read and refused again at once.
func TestLeaseLost_ADeadLetterThatIsNotWrittenIsNotSentOnAndOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refuse := func(relay.Event) error { return relay.Permanent(errors.New("invalid")) }
		w := newWorld(t, memory.ServerConfig{PerCall: 10 * time.Millisecond, Verdict: refuse})
		var calls []int
		n := w.node(sizes(&calls), func(c *relay.Config) { c.Routes[0].OnFailure = relay.OnFailureDeadLetter })
		time.Sleep(2100 * time.Millisecond) // just after a renewal
		for _, m := range w.db.Members() {
			testutil.Must(t, w.db.Leave(t.Context(), m.Fence))
		}
		w.put("orders", "k", "invalid")
		w.drained(time.Minute)
		n.stop()
		if len(calls) > 3 || len(w.db.Dead()) != 1 {
			t.Errorf("%d calls for %d dead letters", len(calls), len(w.db.Dead()))
		}
	})
}
