package webhook

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/wire"
)

func TestHost_ReachesOperatorsThroughTheRelay(t *testing.T) {
	t.Parallel()
	b, err := New(Config{URL: hook, EventURLs: true})
	testutil.Must(t, err)
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: memory.New(memory.Config{}).Connect()}},
		Brokers:   map[string]relay.Broker{"default": b},
		Routes:    []relay.Route{{Topic: "*", Broker: "default", Destination: "{header.endpoint}"}},
	})
	testutil.Must(t, err)
	routes := destination.RoutesOf(r, "db")
	if len(routes) == 0 || !routes[0].HasURLs() {
		t.Fatalf("routes: %+v", routes)
	}
	if got := routes[0].Of(wire.Event{Headers: map[string]string{"endpoint": "https://Acme.example/a"}}).Host; got != "acme.example" {
		t.Errorf("host %q", got)
	}
}
