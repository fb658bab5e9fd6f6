package inspect_test

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

func TestStatus_ShowsRelaysThatSendATopicToDifferentPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		start := func(host, topic string, target spec.Target) (stop func()) {
			return runWith(t, spec.Config{
				Databases: []spec.Database{{Name: "shop", Store: db.Connect()}}, Brokers: map[string]driver.Broker{"default": broker.Connect()},
				Routes: []spec.Route{{Topic: topic}}, Targets: map[string]spec.Target{"default": target}, Host: host,
			})
		}
		want := func(pattern string) {
			t.Helper()
			if got := concerns(t, db); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
				t.Errorf("%q, want %q", got, pattern)
			}
		}
		start("web-1", "*", spec.Target{Handler: "shop"})
		start("web-2", "*", spec.Target{Handler: "shop"})
		want("")

		stop := start("stray", "orders", spec.Target{Kind: "file"})
		want(`loss: The relays \S+ on web-1 and \S+ on stray \(standing by\) send topic "orders" to different places \(handler shop, and file\)` +
			"\nnote: The relay on stray stands by")
		stop()
		want("")

		fence, err := db.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "damaged"}, Claim: spec.ClaimLanes, Host: "damaged", Protocol: protocol.Number})
		testutil.Must(t, err)
		want("")
		_, err = db.Renew(t.Context(), fence, "")
		testutil.Must(t, err)
		time.Sleep(3 * time.Second)
		_, err = db.Claim(t.Context(), fence, storeapi.AllLanes)
		testutil.Must(t, err)
		want("unknown: The state of the relay on damaged is unknown\nnote: The relay on web-1 stands by\nnote: The relay on web-2 stands by")
	})
}

func TestStatus_ShowsARelayThatWaitsOutItsRivalsLease(t *testing.T) {
	for _, claim := range []string{spec.ClaimLanes, spec.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
			start := func(host string, store storeapi.Store, target spec.Target) {
				runWith(t, spec.Config{
					Databases: []spec.Database{{Name: "shop", Store: store, Claim: claim}}, Brokers: map[string]driver.Broker{"default": broker.Connect()},
					Routes: []spec.Route{{}}, Targets: map[string]spec.Target{"default": target}, Host: host,
				})
			}
			crashing := db.Connect()
			start("web", crashing, spec.Target{Handler: "shop"})
			rival := db.Members()[0].Fence
			start("next", db.Connect(), spec.Target{Kind: "file"})
			time.Sleep(time.Second / 2)
			testutil.Must(t, crashing.Close())
			time.Sleep(6 * time.Second)
			testutil.Must(t, db.Leave(t.Context(), rival)) // as an eviction does
			if got := concerns(t, db); !strings.HasPrefix(got, "down: The relay on next stands by for a relay that has stopped, so all events wait") {
				t.Errorf("%s: %q", claim, got)
			}
			time.Sleep(15 * time.Second)
			if got := concerns(t, db); got != "" {
				t.Errorf("%s, after the lease: %q", claim, got)
			}
		})
	}
}

func TestStatus_ARolloutOfOtherBranchesIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		run(t, db, "old", broker.Connect(), spec.Route{})
		run(t, db, "new", broker.Connect(), spec.Route{Branches: []spec.Branch{{Name: "search"}}})
		if got := concerns(t, db); got != "note: The relay on new stands by" {
			t.Error(got)
		}
	})
}
