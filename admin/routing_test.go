package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/relay"
)

// routed is a fake that also has routes.
type routed struct {
	fake
	routes []relay.Route
}

func (r *routed) Routes() []relay.Route { return r.routes }

func TestRouting_StatesOfBrokersAndRoutes(t *testing.T) {
	t.Parallel()
	const hook = "https://hooks.example/" + canary
	f := &routed{routes: []relay.Route{
		{Topic: "orders.*", Broker: "bus", Destination: "{topic}"},
		{Topic: "bills", Broker: "bus", Destination: "{topic}"},
		{Topic: "mails", Broker: "hook", Destination: hook, Headers: map[string]string{"Authorization": canary}},
		{Topic: "*", Database: "other", Broker: "new", Destination: "all"},
	}}
	f.status.Brokers = []relay.BrokerStatus{{Name: "bus", Reached: true}, {Name: "new", Error: "refused"}}
	w := &world{t: t, page: admin.Handler(f, admin.Config{BrokerURLs: map[string]string{"hook": hook + "?token=" + canary}})}
	for down, want := range map[relay.DestinationStatus]string{
		{Broker: "new"}:                    "up unchecked down / up up unchecked down",
		{Broker: "bus"}:                    "down unchecked down / down down unchecked down",
		{Broker: "bus", Name: "orders.eu"}: "degraded unchecked down / degraded degraded unchecked down",
		{Broker: "bus", Name: "bills"}:     "degraded unchecked down / degraded down unchecked down",
		{Broker: "bus", Name: "STREAM"}:    "degraded unchecked down / degraded degraded unchecked down",
		{Broker: "hook", Name: hook}:       "up down down / up up down down",
	} {
		f.set(relay.DatabaseStatus{
			Name: "shop", Destinations: []relay.DestinationStatus{down}, NoRoute: []string{"stock"},
			Delivered: []relay.TypeCount{{Topic: "orders.eu", Type: "a", Count: 2}, {Topic: "orders.eu", Type: "b", Count: 3}},
			Report:    &relay.Report{Topics: []relay.TopicReport{{Topic: "orders.us", PendingEvents: 7}, {Topic: "stock", PendingEvents: 1}}},
		})
		r := w.get("routing").has("routes.*.topics routes.0.delivered_events routes.0.pending_events unrouted_topics brokers.1.address",
			"[orders.eu orders.us] [] [] [] 5 7 [stock] https://hooks.example")
		if got := r.at("brokers.*.state") + " / " + r.at("routes.*.state"); got != want || strings.Contains(r.Body.String(), canary) {
			t.Errorf("%+v: %s, want %s and no secret in %s", down, got, want, r.Body)
		}
	}
	f.set(relay.DatabaseStatus{
		Name: "shop", Destinations: []relay.DestinationStatus{{Broker: "bus", Name: "orders.eu"}, {Broker: "bus", Name: "orders.us"}},
		Delivered: []relay.TypeCount{{Topic: "orders.eu", Count: 1}, {Topic: "orders.us", Count: 1}},
	})
	w.get("routing").has("brokers.0.state routes.0.state brokers.0.down.*.name", "down down orders.eu orders.us").has("routes.1.state", "down")
}

func TestRouting_OfARealRelayHasItsDefaults(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.serve(admin.Config{})
	w.get("routing").has("routes.*.topic routes.*.destination routes.*.format brokers.*.name", "* {topic} cloudevents default")
}

func TestPublicAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                  "",
		"nats://app:p@ss@a:4222":            "nats://a:4222",
		"nats://token@a,tls://app:pw@[::1]": "nats://a,tls://[::1]",
		"kafka://app:p,w@a:9092,b:9092?x=y": "kafka://a:9092,b:9092",
		"amqp://app:12/34@a/vhost":          "amqp://***",
		"redis://app:password":              "redis://***",
		"https://a/path?key=x":              "https://a",
		"file:/var/events.jsonl":            "file:",
		"app:pw@a":                          "***",
		"a":                                 "***",
	} {
		if got := admin.PublicAddress(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func FuzzPublicAddress(f *testing.F) {
	for _, noise := range []string{"", "@", "/", "?", "#", ",", ":", "://", "%"} {
		f.Add(noise, noise)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		if password := before + canary + after; strings.Contains(password, ",") && strings.Contains(password, "://") {
			t.Skip("this is a list of URLs, in which the canary may be a host")
		}
		text := "nats://app:" + before + canary + after + "@host:4222"
		if got := admin.PublicAddress(text); strings.Contains(got, canary) {
			t.Errorf("%q is shown as %q", text, got)
		}
	})
}

func TestRouting_RetryAndExpiry(t *testing.T) {
	t.Parallel()
	f := &routed{routes: []relay.Route{{}, {Retry: relay.Retry{First: 5 * time.Minute, Factor: 1.5}, ExpireAfter: time.Hour}}}
	w := &world{t: t, page: admin.Handler(f, admin.Config{})}
	w.get("routing").has("routes.*.retry.first_seconds routes.*.retry.factor routes.*.retry.longest_seconds routes.1.expire_after_seconds", "1 300 2 1.5 60 300 3600")
}
