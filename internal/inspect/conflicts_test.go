package inspect_test

import (
	"regexp"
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
		want(`loss: The relays \S+ on web-1 and \S+ on stray \(standing by\) send topic "orders" to different places \(handler shop, and file\)`)
		stop()
		want("")

		fence, err := db.Join(t.Context(), relay.Member{Fence: relay.Fence{Instance: "older"}, Claim: relay.ClaimLanes, Host: "old"})
		testutil.Must(t, err)
		want("")
		_, err = db.Renew(t.Context(), fence, nil)
		testutil.Must(t, err)
		want(`loss: The relays \S+ on web-1 and older on old send topic "\*" to different places \(handler shop, and a broker that is not announced\)`)
	})
}

func TestStatus_ShowsARelayThatWaitsOutItsRivalsLease(t *testing.T) {
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			db, broker := memory.New(memory.Config{}), memory.NewBroker(memory.ServerConfig{})
			start := func(host string, target relay.Target) (stop func()) {
				return runWith(t, relay.Config{
					Databases: []relay.Database{{Name: "shop", Store: db.Connect(), Claim: claim}}, Brokers: map[string]relay.Broker{"default": broker.Connect()},
					Routes: []relay.Route{{}}, Targets: map[string]relay.Target{"default": target}, Host: host,
				})
			}
			stop := start("web", relay.Target{Handler: "shop"})
			start("next", relay.Target{Kind: "file"})
			stop()
			if got := concerns(t, db); got != "down: The relay on next stands by for a relay with another target that has stopped, so all events wait" {
				t.Errorf("%s: %q", claim, got)
			}
			time.Sleep(15 * time.Second)
			if got := concerns(t, db); got != "" {
				t.Errorf("%s, after the lease: %q", claim, got)
			}
		})
	}
}
