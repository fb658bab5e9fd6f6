package destination_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

// A command that has only an announcement finds the broker's own name, or none.
func TestAnnounced_AgreesWithTheBroker(t *testing.T) {
	t.Parallel()
	e := wire.Event{Topic: "orders.eu", Key: "https://key.example/", Headers: map[string]string{"to": "https://A.example:8443/a b/../%41?c#d", "shop": "s1"}}
	for _, c := range []struct {
		base, topic, template, host string
		announced                   bool
	}{
		{"https://own/", "*", "{header.to}", "a.example:8443", true},
		{"https://own/", "*", "{key}", "key.example", true},
		{"https://own/", "*", "{topic}", "", true},
		{"https://own/{destination}", "*", "{topic}", "", true},
		{"https://own/{destination}", "orders.eu", "v1/{topic}", "", true},
		{"https://own/{destination}", "*", "v1/{topic}", "", false},
		{"https://own/", "*", "https://fixed.example/hidden", "fixed.example", true},
		{"https://own/", "*", "https://{header.shop}.example/hidden", "s1.example", false},
	} {
		broker, err := webhook.New(webhook.Config{URL: c.base, EventURLs: true})
		testutil.Must(t, err)
		template, err := wire.ParseTemplate(c.template)
		testutil.Must(t, err)
		route := destination.Route{Topic: c.topic, Broker: "b", Template: template, Adapter: func() any { return broker }, Webhook: true}
		address, want := route.Announce(), route.Of(e)
		if want.Host != c.host || strings.Contains(fmt.Sprint(address, want), "hidden") {
			t.Errorf("%+v: %+v, announced as %+v", c, want, address)
		}
		if !c.announced {
			want = destination.Destination{}
		}
		told := destination.Announced(address)
		if got := told.Of(e); got != want || told.HasURLs() != (want.Host != "") {
			t.Errorf("%+v: %+v from the announcement, want %+v", c, got, want)
		}
	}
}

func TestWholeOf_OnlyAParameterOrAFragmentDividesAWebhook(t *testing.T) {
	t.Parallel()
	broker, err := webhook.New(webhook.Config{URL: "https://own/{destination}"})
	testutil.Must(t, err)
	for text, divides := range map[string]bool{"{topic};q={key}": true, "{topic}#{key}": true, "{topic}/{key}": false, "v1/{topic};{key}": false} {
		template, err := wire.ParseTemplate(text)
		testutil.Must(t, err)
		route := destination.Route{Broker: "b", Template: template, Adapter: func() any { return broker }}
		for topic, other := range map[string]string{"Jobs": "jobs", "jobs": "Jobs"} {
			d := route.Of(wire.Event{Topic: topic, Key: "k"})
			if got, want := fmt.Sprint(d.Is(topic), d.Is("b/"+topic), d.Is("c/"+topic), d.Is(other)), fmt.Sprint(divides, divides, false, false); got != want {
				t.Errorf("%s of %s: %s, want %s", text, topic, got, want)
			}
		}
		if whole := destination.WholeOf(struct{}{}, template, "jobs"); whole != "" {
			t.Errorf("%s divides %q on another broker", text, whole)
		}
	}
}
