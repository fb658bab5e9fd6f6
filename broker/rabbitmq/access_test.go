package rabbitmq_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

const secret = "s3cret-of-the-broker"

// newUser makes a user who may write to what the pattern names.
func newUser(t *testing.T, server *testenv.RabbitMQServer, password, mayWrite string) string {
	t.Helper()
	name := "user-" + rand.Text()[:12]
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:add_user(<<%q>>, <<%q>>, <<"test">>),
		rabbit_auth_backend_internal:set_permissions(<<%q>>, <<"/">>, <<"">>, <<%q>>, <<"">>, <<"test">>).`, name, password, name, mayWrite))
	return name
}

func TestAccess_UserAndPassword(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	queue := (&far{url: server.URL()}).queue(t, nil)
	user := newUser(t, server, secret, ".*")
	url := func(password string) string { return "amqp://" + user + ":" + password + "@" + server.Addr() }
	dir := t.TempDir()
	for name, cfg := range map[string]rabbitmq.Config{
		"url":           {URL: url(secret) + "/%2f"},
		"url_file":      {URLFile: adaptertest.WriteFile(t, filepath.Join(dir, "url"), url(secret)+"\n")},
		"password_file": {URL: "amqp://" + user + "@" + server.Addr(), PasswordFile: adaptertest.WriteFile(t, filepath.Join(dir, "password"), secret+"\n")},
		"second host":   {URL: "amqp://" + user + ":" + secret + "@" + testenv.UnusedAddr(t) + "," + server.Addr()},
	} {
		if err := publishOne(t, newBroker(t, cfg), event(name, queue, nil)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, cfg := range map[string]rabbitmq.Config{
		"wrong password": {URL: url("wrong-" + secret)},
		"missing vhost":  {URL: url(secret) + "/nowhere"},
		"missing file":   {URL: "amqp://" + user + "@" + server.Addr(), PasswordFile: "/nowhere/password"},
	} {
		err := publishOne(t, newBroker(t, cfg), event(name, queue, nil))
		if !relay.IsUnavailable(err) || strings.Contains(err.Error(), secret) || relay.HintOf(err) == "" && name != "missing file" {
			t.Errorf("%s: %v (hint %q), want unavailable, a hint and no password", name, err, relay.HintOf(err))
		}
	}
}

func TestAccess_TLS(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	if server.TLSURL() == "" {
		t.Skip("a server that the environment names: its certificates are not known")
	}
	queue := (&far{url: server.URL()}).queue(t, nil)
	cert, key := server.ClientCert()
	b := newBroker(t, rabbitmq.Config{URL: server.TLSURL(), TLS: rabbitmq.TLS{CAFile: server.CAFile(), CertFile: cert, KeyFile: key}})
	if err := publishOne(t, b, event("e", queue, make([]byte, 1<<20))); err != nil {
		t.Error(err)
	}
	for name, tls := range map[string]rabbitmq.TLS{
		"no client certificate": {CAFile: server.CAFile()},
		"unknown authority":     {CertFile: cert, KeyFile: key},
		"missing file":          {CAFile: "/nowhere/ca.pem"},
	} {
		b := newBroker(t, rabbitmq.Config{URL: server.TLSURL(), TLS: tls})
		if err := publishOne(t, b, event("e", queue, nil)); !relay.IsUnavailable(err) {
			t.Errorf("%s: %v, want unavailable", name, err)
		}
	}
}

// TestAccess_Permissions: an exchange that the user may not write to closes the
// channel, and takes no event of another exchange along.
func TestAccess_Permissions(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	far := &far{url: server.URL()}
	allowed, forbidden, queue := far.exchange(t, "fanout"), far.exchange(t, "fanout"), far.queue(t, nil)
	far.bind(t, queue, "", allowed)
	far.bind(t, queue, "", forbidden)
	user := newUser(t, server, secret, allowed)
	b := newBroker(t, rabbitmq.Config{URL: "amqp://" + user + ":" + secret + "@" + server.Addr()})
	errs := b.Publish(t.Context(), []relay.Event{event("1", allowed+"/", nil), event("2", forbidden+"/", nil), event("3", allowed+"/", nil)})
	if errs[0] != nil || errs[2] != nil || !relay.IsUnavailable(errs[1]) || relay.HintOf(errs[1]) == "" {
		t.Errorf("results %v, want the second unavailable with a hint", errs)
	}
}

// TestS75_RotatedPassword: while the server refuses the password nothing counts
// against the events, and none is lost; the next connection after the file holds
// the new one delivers them. All of it over TLS.
func TestS75_RotatedPassword(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	_, secure, _ := strings.Cut(server.TLSURL(), "@")
	proxy := testenv.Proxy(t, secure)
	far := &far{url: server.URL()}
	queue := far.queue(t, nil)
	user := newUser(t, server, "first", ".*")
	file := adaptertest.TempFile(t, "first")
	cert, key := server.ClientCert()
	b := newBroker(t, rabbitmq.Config{
		URL: "amqps://" + user + "@" + proxy.Addr(), PasswordFile: file, TLS: rabbitmq.TLS{CAFile: server.CAFile(), CertFile: cert, KeyFile: key},
	})

	db := memory.New(memory.Config{Name: "db"})
	r := adaptertest.RunRelay(t, db, b, adaptertest.PatientConfig(relay.Route{MaxAttempts: 1, OnFailure: relay.OnFailureDeadLetter}))

	insert := func(round int) {
		for i := range 500 {
			db.Insert(relay.Row{Key: relay.Key{Topic: queue, Key: fmt.Sprint(i % 50)}, Payload: []byte(strconv.Itoa(500*round + i))})
		}
	}
	insert(0)
	adaptertest.WaitFor(t, "events flow", func() bool { return r.Delivered() > 0 })
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:change_password(<<%q>>, <<"second">>, <<"test">>).`, user))
	proxy.Cut()
	insert(1)
	adaptertest.WaitFor(t, "the destination is paused for the password", func() bool {
		for _, d := range r.Status(t.Context()).Databases[0].Destinations {
			if strings.Contains(d.Cause, "password") {
				return true
			}
		}
		return false
	})
	adaptertest.WriteFile(t, file, "second")
	adaptertest.WaitFor(t, "everything is delivered", func() bool { return len(db.Pending()) == 0 })
	if n := len(db.Dead()); n > 0 {
		t.Errorf("%d dead letters", n)
	}
	if n := distinct(far.read(t, queue)); n != 1000 {
		t.Errorf("%d different messages, want 1000", n)
	}
}

// TestConnect_Silent: a server that accepts connections and says nothing holds a
// call no longer than its context.
func TestConnect_Silent(t *testing.T) {
	t.Parallel()
	adaptertest.SilentServer(t, func(addr string) relay.Broker { return newBroker(t, rabbitmq.Config{URL: "amqp://" + addr}) })
}

func TestConnect_NamesTheSchemeOfAnAMQP10Server(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.CopyN(io.Discard, conn, 8)
			_, _ = io.WriteString(conn, "AMQP\x03\x01\x00\x00") // the version that it supports
			_, _ = io.Copy(io.Discard, conn)
		}
	}()
	_, err = newBroker(t, rabbitmq.Config{URL: "amqp://" + listener.Addr().String()}).Check(t.Context())
	if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "amqp10://") {
		t.Errorf("%v (%s), want an outage that names amqp10://", err, relay.HintOf(err))
	}
}

func TestLogin_External(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{
		Plugins: []string{"rabbitmq_auth_mechanism_ssl"},
		Extra:   "{ssl_cert_login_from, common_name}",
	})
	queue := (&far{url: server.URL()}).queue(t, nil)
	cert, key := server.ClientCert()
	// The URL has the user guest with its password, who could log in with PLAIN.
	plain := rabbitmq.Config{URL: server.TLSURL(), TLS: rabbitmq.TLS{CAFile: server.CAFile(), CertFile: cert, KeyFile: key}}
	external := plain
	external.SASL = "EXTERNAL"
	refused := func(what string, cfg rabbitmq.Config, hint string) {
		t.Helper()
		if err := publishOne(t, newBroker(t, cfg), event("e", queue, nil)); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), hint) {
			t.Errorf("%s: %v (hint %q), want unavailable with a hint of %q", what, err, relay.HintOf(err), hint)
		}
	}

	refused("a server without EXTERNAL", external, "auth_mechanisms")
	server.Eval(t, "application:set_env(rabbit, auth_mechanisms, ['EXTERNAL']).")
	refused("a server without PLAIN", plain, "set the option sasl")
	refused("a certificate without a user", external, "ssl_cert_login_from")

	server.Eval(t, `rabbit_auth_backend_internal:add_user(<<"client">>, <<"unused">>, <<"test">>),
		rabbit_auth_backend_internal:clear_password(<<"client">>, <<"test">>),
		rabbit_auth_backend_internal:set_permissions(<<"client">>, <<"/">>, <<"">>, <<".*">>, <<"">>, <<"test">>).`)
	if err := publishOne(t, newBroker(t, external), event("e", queue, nil)); err != nil {
		t.Error(err)
	}

	external.URL, external.URLFile = "", adaptertest.TempFile(t, server.URL())
	if err := publishOne(t, newBroker(t, external), event("e", queue, nil)); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "amqps://") {
		t.Errorf("a URL without TLS in a file: %v", err)
	}
}

func TestLogin_MistakesAreNamed(t *testing.T) {
	t.Parallel()
	cert := rabbitmq.TLS{CertFile: "cert.pem", KeyFile: "key.pem"}
	for want, cfg := range map[string]rabbitmq.Config{
		"neither PLAIN nor EXTERNAL": {URL: "amqps://host", SASL: "AMQPLAIN"},
		"cert_file":                  {URL: "amqps://host", SASL: "EXTERNAL"},
		"amqps://":                   {URL: "amqp://host", SASL: "external", TLS: cert},
		"password_file":              {URL: "amqps://host", SASL: "EXTERNAL", TLS: cert, PasswordFile: "password"},
	} {
		if _, err := rabbitmq.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error with %q", err, want)
		}
	}
}

// The server closes the channel for a forbidden routing key, and drops the messages behind it.
func TestAccess_AForbiddenRoutingKeyHoldsOnlyItsEvents(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	far := &far{url: server.URL()}
	exchange, queue := far.exchange(t, "topic"), far.queue(t, nil)
	far.bind(t, queue, "#", exchange)
	user := newUser(t, server, secret, ".*")
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:set_topic_permissions(<<%q>>, <<"/">>, <<%q>>, <<"^open">>, <<"">>, <<"test">>).`, user, exchange))
	events := make([]relay.Event, 40)
	for i := range events {
		events[i] = event(fmt.Sprint(i), exchange+"/open", nil)
		if i%5 == 1 {
			events[i].Destination = fmt.Sprint(exchange, "/private-", i%2)
		}
	}
	b := newBroker(t, rabbitmq.Config{URL: "amqp://" + user + ":" + secret + "@" + server.Addr()})
	for i, err := range b.Publish(t.Context(), events) {
		switch {
		case i%5 != 1 && err != nil:
			t.Errorf("event %d: %v", i, err)
		case i%5 == 1 && (!relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "topic permissions") || strings.Contains(err.Error(), "private")):
			t.Errorf("event %d: %v (hint %q), want unavailable, a hint and no routing key", i, err, relay.HintOf(err))
		}
	}
	if n := distinct(far.read(t, queue)); n != 32 {
		t.Errorf("%d different messages, want 32", n)
	}
}
