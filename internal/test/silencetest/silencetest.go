// Package silencetest tests a store whose connections go silent without being closed.
package silencetest

import (
	"context"
	"database/sql"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// Store is what the stores of database servers implement.
type Store interface {
	storeapi.Store
	storeapi.Leaser
	storeapi.Claimer
}

// Outbox is an empty outbox.
type Outbox struct {
	// URL is the relay's.
	URL string
	// Open opens a store whose other timeouts are longer than a minute.
	Open func(t *testing.T, url string, publishTimeout time.Duration) Store
	// Admin runs Insert, which writes one event, and Lock, which takes and releases exclusive
	// locks on the tables of events and leases.
	Admin        *sql.DB
	Insert, Lock string
}

// patience is shorter than the timeouts that apply without a lease.
const patience = time.Minute

// Run runs all cases, each on an outbox of its own.
func Run(t *testing.T, newOutbox func(*testing.T) Outbox) {
	run := func(name string, inCI bool, test func(*testing.T, Outbox)) {
		t.Run(name, func(t *testing.T) {
			if !inCI {
				tier.Full(t)
			}
			t.Parallel()
			test(t, newOutbox(t))
		})
	}
	for name, call := range calls {
		run("the server ends a silent "+name, name == "Renew" || name == "Compete", func(t *testing.T, o Outbox) { o.freeze(t, call) })
	}
	for _, claim := range []string{spec.ClaimLanes, spec.ClaimCompeting} {
		run("a relay replaces silent connections, "+claim, claim == spec.ClaimLanes, func(t *testing.T, o Outbox) { o.mute(t, claim) })
	}
}

// state is a store with a lease and one pending row.
type state struct {
	Store
	fence driver.Fence
	row   storeapi.Row
}

var member = driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes}

var calls = map[string]func(context.Context, state) (any, error){
	"Join":  func(ctx context.Context, s state) (any, error) { return s.Join(ctx, member) },
	"Renew": func(ctx context.Context, s state) (any, error) { return s.Renew(ctx, s.fence, "") },
	"Claim": func(ctx context.Context, s state) (any, error) { return s.Claim(ctx, s.fence, storeapi.AllLanes) },
	"ReadKeys": func(ctx context.Context, s state) (any, error) {
		return s.ReadKeys(ctx, []storeapi.Key{s.row.Key}, 1)
	},
	"Settle": func(ctx context.Context, s state) (any, error) {
		return s.Settle(ctx, storeapi.Settlement{Fence: s.fence, Dead: []storeapi.Death{{Ref: s.row.Ref, Class: "permanent"}}})
	},
	"Compete": func(ctx context.Context, s state) (any, error) {
		return s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			return storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}}
		})
	},
}

var commit = regexp.MustCompile(`(?i)\bcommit\b`)

// freeze holds back the request with which a call commits. The call has no deadline, like that
// of a frozen process, so only the server can release its locks.
func (o Outbox) freeze(t *testing.T, call func(context.Context, state) (any, error)) {
	const limit = 2 * time.Second
	store, proxy := o.behindProxy(t, limit/2)
	o.exec(t, o.Insert)
	fence, err := store.Join(t.Context(), member)
	if err != nil {
		t.Fatal(err)
	}
	fetched, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1, Bytes: 1 << 20})
	if err != nil || len(fetched.Rows) != 1 {
		t.Fatalf("fetched %d rows: %v", len(fetched.Rows), err)
	}
	paused, returned := proxy.PauseBefore(commit.Match), make(chan error, 1)
	go func() {
		_, err := call(silence.With(t.Context(), silence.Limits{Relay: limit}), state{store, fence, fetched.Rows[0]})
		returned <- err
	}()
	select {
	case err := <-returned:
		t.Fatalf("the call did not reach a commit: %v", err)
	case <-paused:
	}
	o.exec(t, o.Lock)
	proxy.Refuse()
	<-returned //nolint:errcheck // only its end matters
}

// mute drops all replies on the connections of a running relay. New connections work.
func (o Outbox) mute(t *testing.T, claim string) {
	const lease = 4 * time.Second
	store, proxy := o.behindProxy(t, lease/2)
	broker := memory.NewBroker(memory.ServerConfig{})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: store, Claim: claim}},
		Brokers:   map[string]driver.Broker{"default": broker},
		Routes:    []spec.Route{{Topic: "*"}},
		Lease:     lease, PublishTimeout: lease / 2,
	})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := r.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	deliver := func(events int) {
		o.exec(t, o.Insert)
		began := time.Now()
		for distinct(broker) < events {
			if time.Since(began) > patience {
				t.Fatalf("event %d was not delivered", events)
			}
			time.Sleep(20 * time.Millisecond)
		}
		t.Logf("event %d took %v", events, time.Since(began))
	}
	deliver(1)
	proxy.Mute(func([]byte) bool { return false })
	deliver(2)
}

func distinct(broker *memory.Broker) int {
	events := map[string]bool{}
	for _, accepted := range broker.Log() {
		events[accepted.Identity] = true
	}
	return len(events)
}

func (o Outbox) behindProxy(t *testing.T, publishTimeout time.Duration) (Store, *testenv.FaultProxy) {
	u, err := url.Parse(o.URL)
	if err != nil {
		t.Fatal(err)
	}
	if strings.HasPrefix(u.Scheme, "mysql") { // the proxy reads the requests
		u.RawQuery = "ssl-mode=DISABLED"
	}
	proxy := testenv.Proxy(t, u.Host)
	store := o.Open(t, proxy.URL(t, u.String()), publishTimeout)
	t.Cleanup(proxy.Refuse) // so that closing the store waits for nothing
	return store, proxy
}

func (o Outbox) exec(t *testing.T, statement string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := o.Admin.ExecContext(ctx, statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}
