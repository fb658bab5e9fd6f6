package inspect_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

func outboxOf(db *memory.Store) inspect.Outbox {
	return inspect.Outbox{Backend: db.OperatorBackend(), Lease: 10 * time.Second}
}

func statusOf(t *testing.T, db *memory.Store) *inspect.Status {
	t.Helper()
	s := inspect.NewStatus("shop")
	report, err := db.Report(t.Context())
	testutil.Must(t, err)
	s.Report = report.WithBranches()
	testutil.Must(t, outboxOf(db).Complete(t.Context(), &s))
	return &s
}

// concerns returns the verdict of status on a database, a concern to a line.
func concerns(t *testing.T, db *memory.Store) string {
	t.Helper()
	all := inspect.Assessment{LateAfter: time.Hour}
	all.AddStatus(statusOf(t, db))
	var lines []string
	for _, c := range all.Verdict().Concerns {
		lines = append(lines, c.Kind+": "+c.Text)
	}
	return strings.Join(lines, "\n")
}

// run starts a relay on a host, and gives it the time to join.
func run(t *testing.T, db *memory.Store, host string, broker driver.Broker, routes ...spec.Route) {
	t.Helper()
	runWith(t, spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: db.Connect()}}, Brokers: map[string]driver.Broker{"default": broker}, Routes: routes, Host: host,
	})
}

func runWith(t *testing.T, cfg spec.Config) (stop func()) {
	t.Helper()
	r, err := relay.New(cfg)
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() { testutil.Must(t, <-ended) })
	time.Sleep(10 * time.Second)
	return func() { cancel(); time.Sleep(time.Second) }
}

func TestStatus_ShowsLanesThatStayWithoutAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := memory.New(memory.Config{})
		fence, err := db.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "older"}, Claim: spec.ClaimLanes, Protocol: protocol.Number})
		testutil.Must(t, err)
		_, err = db.Claim(t.Context(), fence, driver.Lanes{^uint64(0), ^uint64(0)})
		testutil.Must(t, err)
		if got := concerns(t, db); got != "down: 128 lanes have no owner, so their events wait" {
			t.Error(got)
		}
		time.AfterFunc(2*time.Second, func() { _, _ = db.Claim(t.Context(), fence, storeapi.AllLanes) })
		if got := concerns(t, db); got != "" {
			t.Errorf("lanes that were only moving: %s", got)
		}
	})
}

func TestStatus_GoesByARelaysOwnLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := memory.New(memory.Config{})
		fence, err := db.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "patient"}, Claim: spec.ClaimLanes, Protocol: protocol.Number, Host: "h"})
		testutil.Must(t, err)
		_, err = db.Claim(t.Context(), fence, storeapi.AllLanes)
		testutil.Must(t, err)
		_, err = db.Renew(t.Context(), fence, selfreport.Report{Fleet: &selfreport.Announcement{LeaseMillis: 60000}}.Encode())
		testutil.Must(t, err)
		for _, want := range []string{"", "down: The relay on h has been silent for 1m20s"} {
			time.Sleep(40 * time.Second)
			if got := concerns(t, db); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
	})
}

func TestStatus_ShowsARouteThatOnlyAStandbyHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		db.Insert(storeapi.Row{Key: storeapi.Key{Topic: "audit"}}, storeapi.Row{Key: storeapi.Key{Topic: "typo"}})
		run(t, db, "old", broker.Connect(), spec.Route{Topic: "orders"})
		run(t, db, "new", broker.Connect(), spec.Route{Topic: "orders"}, spec.Route{Topic: "aud*"})
		want := `stuck: No route matches topic "audit" in the relay on old, although the relay on new has one` + "\n" + `stuck: No route matches topic "typo"`
		if got := concerns(t, db); got != want {
			t.Error(got)
		}
	})
}

func TestStatus_ShowsAStandbyThatCannotReachItsBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		run(t, db, "old", broker.Connect(), spec.Route{})
		run(t, db, "new", fault.NewBroker(broker.Connect(), fault.New(fault.Script{{Method: "Check", Fault: fault.Fault{Err: fault.ErrHung}}}.Plan())), spec.Route{})
		if got := concerns(t, db); got != `standby: The relay on new has never reached broker "default"` {
			t.Error(got)
		}
	})
}

func TestStatus_TakesNoIdleRelayForProofThatABrokerWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		var down atomic.Bool
		plan := func(fault.Call) (f fault.Fault) {
			if down.Load() {
				f.Err = relay.Unavailable(errors.New("connection refused"))
			}
			return f
		}
		run(t, db, "old", fault.NewBroker(broker.Connect(), fault.New(plan)), spec.Route{})
		down.Store(true)
		run(t, db, "new", fault.NewBroker(broker.Connect(), fault.New(plan)), spec.Route{})
		time.Sleep(time.Minute)
		if got := concerns(t, db); !strings.HasPrefix(got, `down: Broker "default" has not answered`) {
			t.Error(got)
		}
	})
}
