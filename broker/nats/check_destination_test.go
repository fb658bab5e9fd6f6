package nats_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
)

// TestCheckDestination: a subject is judged without a message in its stream.
func TestCheckDestination(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `authorization { timeout: 60, users: [
		{ user: app, password: x, permissions: { publish: { deny: "orders.secret" } } }
		{ user: owner, password: x } ] }`})
	url := func(user string) string { return "nats://" + user + ":x@" + s.Addr() }
	js := connect(t, url("owner"))
	makeStream(t, js, jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.>"}})
	b := newBroker(t, nats.Config{URL: url("app")})
	for subject, want := range map[string]string{
		"orders.created": "", "bills": "no stream takes", "orders.secret": "may not publish", "orders.*": "wildcard",
	} {
		found, err := b.CheckDestination(patient(t), subject)
		if err != nil || (len(found) > 0) != (want != "") || len(found) > 0 && (!strings.Contains(found[0].Problem, want) || found[0].Hint == "") {
			t.Errorf("%s: %v, %v, want %q", subject, found, err, want)
		}
	}
	making := newBroker(t, nats.Config{URL: url("app"), CreateStream: true})
	if found, err := making.CheckDestination(patient(t), "bills"); err != nil || len(found) > 0 {
		t.Errorf("a stream that will be made: %v, %v", found, err)
	}
	stream, err := js.Stream(t.Context(), "orders")
	if err != nil || stream.CachedInfo().State.Msgs != 0 {
		t.Errorf("%v: a check left a message", err)
	}
}
