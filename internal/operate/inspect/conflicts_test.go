package inspect_test

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestStatus_ShowsRelaysThatSendATopicToDifferentPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
		start := func(host, topic string, target relay.Target) (stop func()) {
			return runWith(t, relay.Config{
				Databases: []relay.Database{{Name: "shop", Store: db.Connect()}}, Brokers: map[string]relay.Broker{"default": broker.Connect()},
				Routes: []relay.Route{{Topic: topic}}, Targets: map[string]relay.Target{"default": target}, Host: host,
			})
		}
		want := func(pattern string) {
			t.Helper()
			if got := concerns(t, db); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
				t.Errorf("%q, want %q", got, pattern)
			}
		}
		start("web-1", "*", relay.Target{Handler: "shop"})
		start("web-2", "*", relay.Target{Handler: "shop"})
		want("")

		stop := start("stray", "orders", relay.Target{Kind: "file"})
		want(`loss: The relays \S+ on web-1 and \S+ on stray \(standing by\) send topic "orders" to different places \(handler shop, and file\)` +
			"\nnote: The relay on stray stands by")
		stop()
		want("")

		fence, err := db.Join(t.Context(), relay.Member{Fence: relay.Fence{Instance: "older"}, Claim: relay.ClaimLanes, Host: "old"})
		testutil.Must(t, err)
		want("")
		_, err = db.Renew(t.Context(), fence, nil)
		testutil.Must(t, err)
		time.Sleep(3 * time.Second)
		_, err = db.Claim(t.Context(), fence, relay.AllLanes)
		testutil.Must(t, err)
		want("note: The relay on web-1 stands by\nnote: The relay on web-2 stands by")
	})
}

func TestStatus_ShowsARelayThatWaitsOutItsRivalsLease(t *testing.T) {
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
			start := func(host string, store relay.Store, target relay.Target) {
				runWith(t, relay.Config{
					Databases: []relay.Database{{Name: "shop", Store: store, Claim: claim}}, Brokers: map[string]relay.Broker{"default": broker.Connect()},
					Routes: []relay.Route{{}}, Targets: map[string]relay.Target{"default": target}, Host: host,
				})
			}
			crashing := db.Connect()
			start("web", crashing, relay.Target{Handler: "shop"})
			rival := db.Members()[0].Fence
			start("next", db.Connect(), relay.Target{Kind: "file"})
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
		run(t, db, "old", broker.Connect(), relay.Route{})
		run(t, db, "new", broker.Connect(), relay.Route{Branches: []relay.Branch{{Name: "search"}}})
		if got := concerns(t, db); got != "note: The relay on new stands by" {
			t.Error(got)
		}
	})
}
