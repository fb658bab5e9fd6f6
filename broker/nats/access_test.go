package nats_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

const secret = "s3cret-of-the-broker"

// reaches publishes to a stream that the broker makes: the login works.
func reaches(t *testing.T, cfg nats.Config) {
	t.Helper()
	cfg.CreateStream = true
	b := newBroker(t, cfg)
	if err := publishOne(t, b, event("e", "access.x", []byte("x"))); err != nil {
		t.Error(err)
	}
}

func TestAccess_UserAndPassword(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{User: "u", Password: secret})
	reaches(t, nats.Config{URL: s.URL()})
	reaches(t, nats.Config{URLFile: adaptertest.TempFile(t, s.URL()+"\n")})

	b := newBroker(t, nats.Config{URL: "nats://u:wrong-" + secret + "@" + s.Addr()})
	err := publishOne(t, b, event("e", "access.x", nil))
	if !relay.IsUnavailable(err) || relay.HintOf(err) == "" || strings.Contains(err.Error(), secret) {
		t.Errorf("wrong password: %v (hint %q), want unavailable, a hint and no password", err, relay.HintOf(err))
	}
}

// TestAccess_RotatedToken: the next connection uses what the file holds then.
func TestAccess_RotatedToken(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Token: "first"})
	file := adaptertest.TempFile(t, "first\n")
	b := newBroker(t, nats.Config{URL: "nats://" + s.Addr(), TokenFile: file, CreateStream: true})
	must(t, publishOne(t, b, event("e1", "access.x", nil)))
	adaptertest.WriteFile(t, file, "second")
	s.Reload(testenv.NATSConfig{Token: "second"})
	s.Restart()
	retry(t, b, event("e2", "access.x", nil))
}

func TestAccess_NKey(t *testing.T) {
	t.Parallel()
	pair := func() (seed, public string) {
		kp, err := nkeys.CreateUser()
		must(t, err)
		s, _ := kp.Seed()
		public, _ = kp.PublicKey()
		return string(s), public
	}
	seed, public := pair()
	s := testenv.StartNATS(t, testenv.NATSConfig{NKey: public})
	file := adaptertest.TempFile(t, seed)
	b := newBroker(t, nats.Config{URL: s.URL(), NkeyFile: file, CreateStream: true})
	must(t, publishOne(t, b, event("e1", "access.x", nil)))
	// nats.go keeps the public key of a client; the broker starts a new one when
	// the old key is refused.
	seed, public = pair()
	adaptertest.WriteFile(t, file, seed)
	s.Reload(testenv.NATSConfig{NKey: public})
	s.Restart()
	retry(t, b, event("e2", "access.x", nil))
}

func TestAccess_TLS(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{TLS: true, VerifyClients: true})
	cert, key := s.ClientCert()
	reaches(t, nats.Config{URL: s.URL(), TLS: nats.TLS{CAFile: s.CAFile(), CertFile: cert, KeyFile: key}})
	for name, tls := range map[string]nats.TLS{
		"no client certificate": {CAFile: s.CAFile()},
		"unknown authority":     {CertFile: cert, KeyFile: key},
		"missing file":          {CAFile: "/nowhere/ca.pem"},
	} {
		b := newBroker(t, nats.Config{URL: s.URL(), TLS: tls})
		if err := publishOne(t, b, event("e", "access.x", nil)); !relay.IsUnavailable(err) {
			t.Errorf("%s: %v, want unavailable", name, err)
		}
	}
}

// TestAccess_Permissions: what a user may not publish gets no reply from the
// server, and is told apart all the same, at once.
func TestAccess_Permissions(t *testing.T) {
	t.Parallel()
	s := testenv.StartNATS(t, testenv.NATSConfig{Extra: `authorization { timeout: 60, users: [
		{ user: admin, password: a }
		{ user: part, password: p, permissions: { publish: ["ok", "$JS.API.>"], subscribe: ["_INBOX.>"] } }
		{ user: deaf, password: d, permissions: { publish: ">", subscribe: ["mine.>"] } }
	] }`})
	js := connect(t, "nats://admin:a@"+s.Addr())
	makeStream(t, js, jetstream.StreamConfig{Name: "ALL", Subjects: []string{"ok", "forbidden"}})

	b := newBroker(t, nats.Config{URL: "nats://part:p@" + s.Addr()})
	errs := b.Publish(patient(t), []relay.Event{event("1", "ok", nil), event("2", "forbidden", nil), event("3", "ok", nil)})
	if errs[0] != nil || errs[2] != nil || !relay.IsUnavailable(errs[1]) || !errors.Is(errs[1], natsgo.ErrPermissionViolation) || relay.HintOf(errs[1]) == "" {
		t.Errorf("results %v, want the second unavailable with a hint", errs)
	}
	b = newBroker(t, nats.Config{URL: "nats://deaf:d@" + s.Addr()})
	if err := publishOne(t, b, event("4", "ok", nil)); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "inbox_prefix") {
		t.Errorf("user that may not subscribe to its inbox: %v (hint %q)", err, relay.HintOf(err))
	}
	b = newBroker(t, nats.Config{URL: "nats://deaf:d@" + s.Addr(), InboxPrefix: "mine"})
	if err := publishOne(t, b, event("5", "ok", nil)); err != nil {
		t.Error(err)
	}
}

// TestS75_NoRightToHearAcks: the server refuses a subscription once, and does not take it
// up when the right is given. Each call names the cause, and the cure needs no restart.
func TestS75_NoRightToHearAcks(t *testing.T) {
	t.Parallel()
	mayHear := func(subject string) testenv.NATSConfig {
		return testenv.NATSConfig{Extra: fmt.Sprintf(`authorization { timeout: 60, users: [
			{ user: admin, password: a }, { user: app, password: x, permissions: { subscribe: %q } } ] }`, subject)}
	}
	s := testenv.StartNATS(t, mayHear("other"))
	makeStream(t, connect(t, "nats://admin:a@"+s.Addr()), jetstream.StreamConfig{Name: "ok", Subjects: []string{"ok"}})
	b := newBroker(t, nats.Config{URL: "nats://app:x@" + s.Addr()})
	e := event("e", "ok", nil)
	named := func(err error) bool {
		return relay.IsUnavailable(err) && strings.Contains(relay.HintOf(err), "inbox_prefix")
	}
	for range 2 { // missing from the start, then taken from a live connection
		for end := time.Now().Add(patience); !named(publishOne(t, b, e)) && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond) // a reload takes a moment
		}
		if err := publishOne(t, b, e); !named(err) {
			t.Fatalf("%v (hint %q), want unavailable with a hint", err, relay.HintOf(err))
		}
		s.Reload(mayHear("_INBOX.>"))
		retry(t, b, e)
		s.Reload(mayHear("other"))
	}
}

// TestConnect_Silent: a server that accepts connections and says nothing holds a
// call no longer than its context.
func TestConnect_Silent(t *testing.T) {
	t.Parallel()
	adaptertest.SilentServer(t, func(addr string) relay.Broker { return newBroker(t, nats.Config{URL: "nats://" + addr}) })
}
