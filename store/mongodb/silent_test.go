package mongodb

import (
	"context"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

func isCommit(request []byte) bool { return strings.Contains(string(request), "commitTransaction") }

// beforeExpiry returns a context that ends before the server itself would end a transaction.
func beforeExpiry(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func (s *setup) behindProxy(t *testing.T) (*Store, *testenv.FaultProxy) {
	t.Helper()
	address, err := url.Parse(s.url)
	testutil.Must(t, err)
	proxy := testenv.Proxy(t, address.Host)
	store := s.open(t, func(c *Config) { c.URL = withOptions(proxy.URL(t, s.url), "directConnection=true") })
	t.Cleanup(proxy.Refuse)
	return store, proxy
}

func TestRelay_ReplacesSilentConnections(t *testing.T) {
	s := full(t)
	store, proxy := s.behindProxy(t)
	r := runRelay(t, store)
	s.write(t, event("k", "1"))
	r.await(t, "1")
	proxy.Mute(func([]byte) bool { return false })
	s.write(t, event("k", "2"))
	r.await(t, "2")
}

// The server would keep the transaction of a frozen or killed relay for a minute.
func TestEvict_EndsTheTransactionOfASilentRelay(t *testing.T) {
	s := full(t)
	rows := s.write(t, event("k", "1"))
	frozen, proxy := s.behindProxy(t)
	successor := s.open(t)
	join := func(store *Store, name string) driver.Fence {
		f, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: name}, Claim: spec.ClaimLanes})
		testutil.Must(t, err)
		return f
	}
	old, own := join(frozen, "frozen"), join(successor, "successor")
	paused := proxy.PauseBefore(isCommit)
	returned := make(chan bool, 1)
	go func() {
		out, err := frozen.Settle(t.Context(), storeapi.Settlement{Fence: old, Dead: []storeapi.Death{{Ref: rows[0].Ref}}})
		returned <- err == nil && out.Missed == 0
	}()
	<-paused

	ctx := beforeExpiry(t)
	all, err := successor.Renew(ctx, own, "")
	testutil.Must(t, err)
	if evicted, err := successor.Evict(ctx, own, all[1]); !evicted || err != nil {
		t.Fatalf("evicted %v, %v", evicted, err)
	}
	if out, err := successor.Settle(ctx, storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}}); out.Missed != 0 || err != nil {
		t.Fatalf("%+v, %v", out, err)
	}
	proxy.Resume()
	if succeeded := <-returned; succeeded || len(s.look(t).Dead) != 0 {
		t.Errorf("the late commit succeeded: %v, and left %d dead letters", succeeded, len(s.look(t).Dead))
	}
}

func TestRenew_EndsTheTransactionThatTheStoreHasGivenUp(t *testing.T) {
	s := full(t)
	rows := s.write(t, event("k", "1"))
	proxy := testenv.Proxy(t, testenv.MongoDB(t).Addr())
	url := withOptions(proxy.URL(t, s.url), "directConnection=true")
	store := s.open(t, func(c *Config) { c.URLFunc = func(context.Context) (string, error) { return url, nil } })
	f, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	testutil.Must(t, err)
	paused := proxy.PauseBefore(isCommit)
	settling, giveUp := context.WithCancel(t.Context())
	go func() { <-paused; giveUp() }()
	if _, err := store.Settle(settling, storeapi.Settlement{Fence: f, Dead: []storeapi.Death{{Ref: rows[0].Ref}}}); err == nil {
		t.Fatal("it committed")
	}
	testutil.Must(t, store.Close())
	url = s.url
	ctx := beforeExpiry(t)
	_, err = store.Open(ctx)
	testutil.Must(t, err)
	_, err = store.Renew(ctx, f, "")
	testutil.Must(t, err)
	proxy.Refuse()
}

var operator = operate.Actor{Name: "operator"}

// dieInCancel cancels all events with a command that goes silent before its commit.
func (s *setup) dieInCancel(t *testing.T) (operation int64) {
	t.Helper()
	store, proxy := s.behindProxy(t)
	var group sync.WaitGroup
	t.Cleanup(func() { proxy.Resume(); group.Wait() })
	command := operate.New(store.OperatorBackend(), false)
	plan, err := command.Plan(t.Context(), operate.Cancel, operate.Filter{})
	testutil.Must(t, err)
	op, err := command.Start(t.Context(), plan, operator)
	testutil.Must(t, err)
	paused := proxy.PauseBefore(isCommit)
	group.Go(func() { _, _ = command.Run(t.Context(), op.ID, operator, operate.Pace{}) })
	<-paused
	return op.ID
}

func (s *setup) settleBesideADeadCommand(t *testing.T, store *Store) {
	t.Helper()
	rows := s.write(t, event("k", "1"))
	s.dieInCancel(t)
	out, err := store.Settle(beforeExpiry(t), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}})
	if x := s.look(t); err != nil || out.Missed != 0 || len(x.Pending)+len(x.Dead) != 0 {
		t.Errorf("%+v, %v, left %+v", out, err, x)
	}
}

func TestSettle_EndsTheTransactionOfADeadCommand(t *testing.T) {
	s := full(t)
	s.settleBesideADeadCommand(t, s.open(t))
}

func TestSettle_EndsTheTransactionOfADeadCommandWithALogin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	s := setupAt(t, server.Database(t))
	server.Run(t, "admin", bson.D{
		{Key: "createRole", Value: "killer"},
		{Key: "roles", Value: bson.A{}},
		{Key: "privileges", Value: bson.A{bson.M{"resource": bson.M{"cluster": true}, "actions": bson.A{"killAnySession"}}}},
	})
	for user, roles := range map[string]bson.A{"same": {"readWrite"}, "other": {"readWrite", bson.M{"role": "killer", "db": "admin"}}} {
		server.Run(t, s.Name(), bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: roles}})
	}
	s.url = server.URL("same", s.Name())
	for _, user := range []string{"same", "other"} {
		t.Run(user, func(t *testing.T) {
			s.settleBesideADeadCommand(t, s.open(t, func(c *Config) { c.URL = server.URL(user, s.Name()) }))
		})
	}
}

func TestOperator_EndsTheTransactionOfADeadCommand(t *testing.T) {
	s := full(t)
	s.write(t, event("k", "1"))
	id, ctx := s.dieInCancel(t), beforeExpiry(t)
	op, err := operate.New(s.open(t).OperatorBackend(), false).Run(ctx, id, operator, operate.Pace{})
	if err != nil || ctx.Err() != nil || op.Done != 1 || len(s.look(t).Dead) != 1 {
		t.Errorf("%+v, %v, %v", op, err, ctx.Err())
	}
}
