package mongodb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/mongoconn"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// acrossRouters returns a database that the test writes through one router, and stores read through the other.
func acrossRouters(t *testing.T, c *testenv.MongoDBCluster) *setup {
	t.Helper()
	name, err := mongobase.ParseURL(c.Database())
	testutil.Must(t, err)
	s := setupAt(t, c.Routers[0].URL("", name))
	s.change = func(cfg *Config) { cfg.URL = c.Routers[1].URL("", name) }
	return s
}

// withoutWakeUps is a store that is no storeapi.Waker.
type withoutWakeUps struct{ *Store }

func (withoutWakeUps) Listen() {}

func TestShardedCluster(t *testing.T) {
	tier.Soak(t)
	cluster := testenv.StartMongoDBCluster(t, 1)
	databases := &pool{owner: t, cluster: cluster}
	t.Run("suite", func(t *testing.T) {
		storetest.Run(t, func(t *testing.T) storetest.Harness {
			s := databases.take(t)
			h := s.harness()
			h.Connect = func(t testing.TB) storeapi.Store { return withoutWakeUps{s.open(t)} }
			h.Caps.Floors = false
			return h
		})
	})
	for _, c := range []struct {
		name string
		run  func(*testing.T, *testenv.MongoDBCluster, *setup)
	}{
		{"a fetch sees the other router's last write", fetchSeesTheOtherRouter},
		{"a relay polls", relayPollsACluster},
		{"another router is no switchover", routersAreOneServer},
		{"doctor describes the shard", doctorDescribesTheShard},
		{"a dead command's transaction is ended", func(t *testing.T, _ *testenv.MongoDBCluster, s *setup) {
			s.settleBesideADeadCommand(t, s.open(t))
		}},
		{"a lease's age ignores the router's clock", leaseAgesByTheShardsClock},
		{"the outbox cannot be sharded", outboxCannotBeSharded},
		// These two change the database for good.
		{"a move keeps the order", moveKeepsTheOrder},
		{"a sharded outbox is refused", shardedOutboxIsRefused},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, cluster, databases.take(t)) })
	}
}

func fetchSeesTheOtherRouter(t *testing.T, _ *testenv.MongoDBCluster, s *setup) {
	store := s.open(t)
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
		s.write(t, event("k", want[i]))
		wantFetched(t, store, storeapi.FetchQuery{Rows: 100}, want...)
	}
	if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
		t.Errorf("floors up to %v: %v", high, err)
	}
}

func relayPollsACluster(t *testing.T, _ *testenv.MongoDBCluster, s *setup) {
	var log testutil.Buffer
	r := runRelay(t, s.store(t), func(c *spec.Config) { c.Logger = log.Logger() })
	testutil.Eventually(t, "the reason for polling", func() bool { return strings.Contains(r.status(t).Read, "sharded cluster") })
	s.write(t, event("k", "1"))
	r.await(t, "1")
	if d := r.status(t); d.Tailing || d.TailFallback != "" || strings.Contains(log.String(), "sharded") {
		t.Errorf("polling is reported as a fault: %+v\n%s", d, log.String())
	}
	testutil.Must(t, r.relay.SetRead("shop", spec.ReadTail))
	testutil.Eventually(t, "a fallback", func() bool { return r.status(t).TailFallback == "sharded cluster" })
}

func routersAreOneServer(t *testing.T, c *testenv.MongoDBCluster, s *setup) {
	proxy := testenv.Proxy(t, c.Routers[0].Addr())
	store := s.open(t, func(cfg *Config) { cfg.URL = proxy.URL(t, s.url) })
	first := store.db.current.DB
	for _, router := range c.Routers {
		proxy.Redirect(router.Addr())
		if news, err := store.Follow(t.Context()); err != nil || store.db.replaced(first) {
			t.Errorf("%+v, %v", news, err)
		}
	}
}

func doctorDescribesTheShard(t *testing.T, _ *testenv.MongoDBCluster, s *setup) {
	conn := mongoconn.New(func() (string, error) { return s.url, nil }, outbox.Names{})
	defer conn.Close()
	conn.Read = spec.ReadTail
	checks, err := conn.Checker().Checks(doctor.Database{Branched: true})
	testutil.Must(t, err)
	var all doctor.Findings
	for _, check := range checks {
		findings, err := check.Run(t.Context())
		testutil.Must(t, err)
		all = append(all, findings...)
	}
	want := []string{"shard0 has the outbox", "shard0 has fewer than three members", "can only be polled"}
	if !slices.EqualFunc(all, want, func(f doctor.Finding, text string) bool { return strings.Contains(f.Problem, text) }) {
		t.Errorf("found %+v, want %q", all, want)
	}
}

// The servers share a clock, so a delay on the shard tells which of them has read it.
func leaseAgesByTheShardsClock(t *testing.T, c *testenv.MongoDBCluster, s *setup) {
	const delay = time.Second
	_, err := s.open(t).Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}})
	testutil.Must(t, err)
	slow := bson.M{
		"failCommands": bson.A{"find", "aggregate"}, "namespace": s.Name() + "." + s.Relay.Name(), "failInternalCommands": true,
		"blockConnection": true, "blockTimeMS": delay.Milliseconds(),
	}
	c.Shards[0].Members[0].Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 1}}, {Key: "data", Value: slow}})
	all, err := leases(t.Context(), s.DB)
	if err != nil || len(all) != 1 || all[0].Member().Silent < delay {
		t.Errorf("%+v, %v", all, err)
	}
}

func moveKeepsTheOrder(t *testing.T, c *testenv.MongoDBCluster, s *setup) {
	store := s.open(t)
	settle := func(r storeapi.Row) {
		t.Helper()
		if out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{r.Ref}}); err != nil || out != (storeapi.Settled{}) {
			t.Errorf("%+v, %v", out, err)
		}
	}
	rows := s.write(t, event("k", "0"), event("k", "1"))
	settle(rows[0])
	c.Admin(bson.D{{Key: "movePrimary", Value: s.Name()}, {Key: "to", Value: c.Shards[1].Name()}})
	// The shard learns a collection's place at its first use, and aborts a running transaction for that.
	testutil.Must(t, s.Transact(t.Context(), func(ctx context.Context) error {
		for _, collection := range []*mongo.Collection{s.Operation, s.OperationItem, s.Audit, s.Dead} {
			if _, err := collection.DeleteMany(ctx, bson.M{}); err != nil {
				return err
			}
		}
		return nil
	}))
	s.smuggle(t, event("k", "2"), nil)
	wantFetched(t, store, storeapi.FetchQuery{Rows: 10}, "1", "2")
	settle(rows[1])
	if shard, err := mongobase.OutboxShard(t.Context(), s.DB); err != nil || shard.Name != c.Shards[1].Name() {
		t.Errorf("the outbox is on %+v: %v", shard, err)
	}
}

func outboxCannotBeSharded(t *testing.T, _ *testenv.MongoDBCluster, s *setup) {
	const invalidOptions = 72
	store := s.open(t)
	tryKeys := func() {
		t.Helper()
		for _, key := range []bson.M{{"seq": 1}, {"seq": "hashed"}, {"_id": 1}, {"_id": "hashed"}, {"unsharded": 1}} {
			command := bson.D{{Key: "shardCollection", Value: s.Name() + ".outbox"}, {Key: "key", Value: key}}
			err := s.Client().Database("admin").RunCommand(t.Context(), command).Err()
			if !mongobase.HasCode(err, invalidOptions) {
				t.Fatalf("sharding by %v: %v", key, err)
			}
		}
	}
	tryKeys()

	// A replica set that has become a shard lacks the index.
	s.write(t, event("k", "1"), event("k", "2"))
	testutil.Must(t, s.Outbox.Indexes().DropOne(t.Context(), "unsharded"))
	_, err := store.Open(t.Context())
	if !errclass.IsMisconfigured(err) || !strings.Contains(errclass.HintOf(err), mongobase.MigrateUp) {
		t.Errorf("opened without the index: %v", err)
	}
	testutil.Must(t, store.Migrate(t.Context()))
	tryKeys()
	server, err := store.Open(t.Context())
	if err != nil || len(server.Findings) > 0 {
		t.Errorf("%+v, %v", server.Findings, err)
	}
	wantFetched(t, store, storeapi.FetchQuery{Rows: 10}, "1", "2")
}

func shardedOutboxIsRefused(t *testing.T, c *testenv.MongoDBCluster, s *setup) {
	store, namespace := s.open(t), s.Name()+".outbox"
	monitor := store.OperatorBackend().Monitor().(operate.LossFinder)
	if losses, err := monitor.Losses(t.Context()); err != nil || len(losses) > 0 {
		t.Errorf("status reports %+v for an unsharded outbox: %v", losses, err)
	}
	testutil.Must(t, s.Outbox.Indexes().DropOne(t.Context(), "unsharded"))
	c.Admin(bson.D{{Key: "shardCollection", Value: namespace}, {Key: "key", Value: bson.M{"seq": 1}}})
	_, opened := store.Open(t.Context())
	_, kept := store.Keep(t.Context())
	for _, err := range []error{opened, kept, store.Migrate(t.Context())} {
		if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), `"outbox" is sharded`) {
			t.Errorf("got %v", err)
		}
	}
	if losses, err := monitor.Losses(t.Context()); err != nil || len(losses) != 1 || !strings.Contains(losses[0].Hint, "unshardCollection") {
		t.Errorf("status reports %+v: %v", losses, err)
	}
	if strings.HasPrefix(testenv.MongoDBVersion(), "7.") {
		testutil.Must(t, s.Outbox.Drop(t.Context()))
	} else {
		c.Admin(bson.D{{Key: "unshardCollection", Value: namespace}, {Key: "toShard", Value: c.Shards[1].Name()}})
	}
	testutil.Must(t, store.Migrate(t.Context()))
	s.open(t)
}
