package nats_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// TestCheckDestination: a subject is judged without a message in its stream, or to a subscriber.
func TestCheckDestination(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `authorization { timeout: 60, users: [
		{ user: app, password: x, permissions: { publish: { deny: "orders.secret" } } }
		{ user: owner, password: x } ] }`})
	url := func(user string) string { return "nats://" + user + ":x@" + s.Addr() }
	js := connect(t, url("owner"))
	makeStream(t, js, jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.>"}})
	plain, err := js.Conn().SubscribeSync("orders.>")
	testutil.Must(t, errors.Join(err, js.Conn().Flush()))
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
	testutil.Must(t, publishOne(t, b, event("e", "orders.created", []byte("real"))))
	if first, err := plain.NextMsgWithContext(patient(t)); err != nil || string(first.Data) != "real" {
		t.Errorf("a subscriber first got %v, %v", first, err)
	}
}

func expectFinding(t *testing.T, b *nats.Broker, subject, want string) {
	t.Helper()
	found, err := b.CheckDestination(patient(t), subject)
	if err != nil || len(found) != 1 || !strings.Contains(found[0].Problem, want) || found[0].Hint == "" {
		t.Errorf("%s: %v, %v, want %q with a hint", subject, found, err, want)
	}
}

func TestCheckDestination_AgreesWithPublishWhileAStreamFills(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `accounts { A { jetstream { max_mem: 3500, max_file: 1M }, users: [{ user: app, password: x }] } }`})
	url := "nats://app:x@" + s.Addr()
	js, b := connect(t, url), newBroker(t, nats.Config{URL: url})
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "messages", Discard: jetstream.DiscardNew, MaxMsgs: 2},
		{Name: "bytes", Discard: jetstream.DiscardNew, MaxBytes: 3000},
		{Name: "subject", Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 2, DiscardNewPerSubject: true},
		{Name: "account", Storage: jetstream.MemoryStorage},
		{Name: "rotates", MaxMsgs: 2},
		{Name: "rotates-subject", Discard: jetstream.DiscardNew, MaxMsgs: 2, MaxMsgsPerSubject: 2},
	} {
		subject := makeStream(t, js, cfg)
		for i := range 5 {
			found, err := b.CheckDestination(patient(t), subject)
			testutil.Must(t, err)
			if err := publishOne(t, b, event(strconv.Itoa(i), subject, make([]byte, 1000))); (err != nil) != (len(found) > 0) {
				t.Errorf("%s, event %d: the check found %v, and Publish returned %v", subject, i, found, err)
			}
		}
		if !strings.HasPrefix(subject, "rotates") {
			expectFinding(t, b, subject, "is full")
		}
	}
}

func TestCheckDestination_StreamThatWillNotBeCreated(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{})
	named := newBroker(t, nats.Config{URL: s.URL(), CreateStream: true, Stream: nats.Stream{Name: "shop", Subjects: []string{"bills.paid"}}})
	expectFinding(t, named, "orders", "no stream takes")
	b := newBroker(t, nats.Config{URL: s.URL(), CreateStream: true})
	expectFinding(t, b, "bills.sent", `conflict with stream "shop"`)
	expectFinding(t, b, "shop.opened", `conflict with stream "shop"`)
}

func TestCheck_WithoutTheAPI(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `authorization { timeout: 60, users: [
		{ user: app, password: x, permissions: { publish: "orders" } }, { user: owner, password: x } ] }`})
	makeStream(t, connect(t, "nats://owner:x@"+s.Addr()), jetstream.StreamConfig{Name: "orders"})
	url := "nats://app:x@" + s.Addr()
	for _, domain := range []string{"", "hub"} {
		b := newBroker(t, nats.Config{URL: url, Domain: domain})
		if found, err := b.Check(patient(t)); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "$JS.API.>") {
			t.Errorf("domain %q: %v, %v, want a finding that names the permission", domain, found, err)
		}
		if found, err := b.CheckDestination(patient(t), "orders"); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("domain %q: %v, %v, want no verdict on a stream whose limits are hidden", domain, found, err)
		}
		expectFinding(t, b, `App\Events\"Paid"`, "may not publish")
	}
	expectFinding(t, newBroker(t, nats.Config{URL: url, CreateStream: true}), "orders", "create_stream needs")
	for _, stream := range []nats.Stream{{}, {Subjects: []string{"orders"}}} {
		err := publishOne(t, newBroker(t, nats.Config{URL: url, CreateStream: true, Stream: stream}), event("e", "orders", nil))
		if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "$JS.API.>") {
			t.Errorf("create %v: %v (hint %q), want an outage that names the permission", stream, err, relay.HintOf(err))
		}
	}
}

func TestCheckDestination_MappedAndImportedSubjects(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `accounts {
		A { jetstream: on, mappings: { mapped: "orders.own", astray: nowhere }
			imports: [{ service: { account: B, subject: "orders.far" }, to: imported }]
			users: [{ user: app, password: x }, { user: limited, password: x, permissions: { publish: { deny: "_INBOX.>" } } }] }
		B { jetstream: on, exports: [{ service: "orders.far" }], users: [{ user: other, password: x }] } }`})
	url := func(user string) string { return "nats://" + user + ":x@" + s.Addr() }
	app, limited := newBroker(t, nats.Config{URL: url("app")}), newBroker(t, nats.Config{URL: url("limited")})
	for subject, owner := range map[string]string{"mapped": "app", "imported": "other"} {
		js := connect(t, url(owner))
		makeStream(t, js, jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.own", "orders.far"}})
		plain, err := js.Conn().SubscribeSync("orders.>")
		testutil.Must(t, errors.Join(err, js.Conn().Flush()))
		for _, b := range []*nats.Broker{app, limited} {
			if found, err := b.CheckDestination(patient(t), subject); !errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("%s: %v, %v, want no verdict", subject, found, err)
			}
		}
		expectFinding(t, app, "orders.unstored", "no stream takes")
		testutil.Must(t, publishOne(t, limited, event("e", subject, []byte("real"))))
		if first, err := plain.NextMsgWithContext(patient(t)); err != nil || string(first.Data) != "real" {
			t.Errorf("%s: a subscriber first got %v, %v", subject, first, err)
		}
		if stream, err := js.Stream(t.Context(), "orders"); err != nil || stream.CachedInfo().State.Msgs != 1 {
			t.Errorf("%s: %v, want only the event in the stream", subject, err)
		}
	}
	expectFinding(t, app, "astray", "no stream takes")
}
