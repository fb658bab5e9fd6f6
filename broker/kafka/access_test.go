package kafka_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// private returns the shared server, which has listeners for every kind of login
// unless the environment named it.
func private(t *testing.T) *testenv.KafkaServer {
	t.Helper()
	server := testenv.Kafka(t)
	if server.Given() {
		t.Skip("the environment's server has logins of its own")
	}
	return server
}

// setPassword returns when the password lets the user in: the controller answers before
// the listeners know of it.
func setPassword(t *testing.T, server *testenv.KafkaServer, user, password string) {
	t.Helper()
	server.SetPassword(t, user, password)
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		b := newBroker(t, kafka.Config{URL: "kafka://" + user + ":" + password + "@" + server.Login(false), SASL: mechanism})
		eventually(t, "log in", func() error {
			_, err := b.Check(t.Context())
			return err
		})
	}
}

func publishOne(t *testing.T, cfg kafka.Config, topic string) error {
	t.Helper()
	return newBroker(t, cfg).Publish(t.Context(), []relay.Event{event("e", "k", topic, []byte("x"))})[0]
}

func TestAccess_Logins(t *testing.T) {
	t.Parallel()
	server := private(t)
	topic := newTopic(t, connect(t, server))
	setPassword(t, server, "logins", secret)
	// An unsigned token, which the server takes in tests only.
	claims := fmt.Sprintf(`{"sub":"relay","iat":%d,"exp":%d}`, time.Now().Unix()-60, time.Now().Unix()+3600)
	token := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + "."
	tokenFile := adaptertest.TempFile(t, token+"\n")

	at := func(user, password string) string {
		return "kafka://" + user + ":" + password + "@" + server.Login(false)
	}
	for name, cfg := range map[string]kafka.Config{
		"PLAIN by default": {URL: at("plain", "plain-secret")},
		"SCRAM-SHA-256":    {URL: at("logins", secret), SASL: "SCRAM-SHA-256"},
		"SCRAM-SHA-512":    {URL: at("logins", secret), SASL: "scram-sha-512"},
		"OAUTHBEARER":      {URL: "kafka://" + server.Login(false), SASL: "OAUTHBEARER", TokenFile: tokenFile},
		"URL in a file":    {URLFile: adaptertest.TempFile(t, at("logins", secret)+"\n"), SASL: "SCRAM-SHA-256"},
		"SCRAM over TLS": {
			URL: "kafka://logins:" + secret + "@" + server.Login(true), SASL: "SCRAM-SHA-512", TLS: kafka.TLS{CAFile: server.CAFile()},
		},
	} {
		if err := publishOne(t, cfg, topic); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, cfg := range map[string]kafka.Config{
		"wrong password": {URL: at("logins", "wrong-"+secret), SASL: "SCRAM-SHA-512"},
		"unknown user":   {URL: at("nobody", secret), SASL: "SCRAM-SHA-512"},
		"no login":       {URL: "kafka://" + server.Login(false)},
		"no TLS":         {URL: "kafka://logins:" + secret + "@" + server.Login(true), SASL: "SCRAM-SHA-512"},
	} {
		err := publishOne(t, cfg, topic)
		if !relay.IsUnavailable(err) || relay.HintOf(err) == "" || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v (hint %q), want unavailable, a hint and no password", name, err, relay.HintOf(err))
		}
	}
}

func TestAccess_TLS(t *testing.T) {
	t.Parallel()
	server := private(t)
	topic := newTopic(t, connect(t, server))
	cert, key := server.ClientCert()
	url := "kafka://" + server.TLS()
	if err := publishOne(t, kafka.Config{URL: url, TLS: kafka.TLS{CAFile: server.CAFile(), CertFile: cert, KeyFile: key}}, topic); err != nil {
		t.Error(err)
	}
	for name, tls := range map[string]kafka.TLS{
		"no client certificate": {CAFile: server.CAFile()},
		"unknown authority":     {CertFile: cert, KeyFile: key},
		"missing file":          {CAFile: "/nowhere/ca.pem"},
	} {
		if err := publishOne(t, kafka.Config{URL: url, TLS: tls}, topic); !relay.IsUnavailable(err) {
			t.Errorf("%s: %v, want unavailable", name, err)
		}
	}
}

// TestS75_RotatedPassword: the password changes while events flow, and the relay
// hears of it later. No event pays for that.
func TestS75_RotatedPassword(t *testing.T) {
	t.Parallel()
	server := private(t)
	topic := newTopic(t, connect(t, server))
	setPassword(t, server, "rotated", "first")
	url := func(password string) string { return "kafka://rotated:" + password + "@" + server.Login(true) }
	file := adaptertest.TempFile(t, url("first"))
	proxy := testenv.Proxy(t, server.Login(true))
	var dials atomic.Int64
	b := newBroker(t, kafka.Config{
		URLFile: file, SASL: "SCRAM-SHA-512", TLS: kafka.TLS{CAFile: server.CAFile()},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return through(proxy)(ctx, network, address)
		},
	})
	o := startRelay(t, b, relay.Route{MaxAttempts: 2, OnFailure: relay.OnFailureDeadLetter})
	o.write(10, 100, topic)
	o.await(1)
	setPassword(t, server, "rotated", "second")
	proxy.Cut() // who is logged in stays so
	before := dials.Load()
	began := time.Now()
	o.write(10, 100, topic)
	o.down(topic)
	time.Sleep(2 * time.Second) // in which an impatient client knocks hundreds of times
	if n, most := dials.Load()-before, 40+int64(time.Since(began)/time.Second)*10; n > most {
		t.Errorf("%d connections tried within %s, want at most %d", n, time.Since(began), most)
	}
	adaptertest.WriteFile(t, file, url("second"))
	o.await(2000)
	if dead, held := len(o.Dead()), len(o.Held()); dead+held != 0 {
		t.Errorf("%d dead letters, %d held events", dead, held)
	}
	inOrder(t, read(t, server, topic), 10, 200)
}

// TestAccess_Rights: a user who may not write makes the topic unavailable.
func TestAccess_Rights(t *testing.T) {
	t.Parallel()
	server := private(t)
	client := connect(t, server)
	for _, c := range []struct {
		operation kmsg.ACLOperation
		code      *kerr.Error
	}{
		{kmsg.ACLOperationWrite, kerr.TopicAuthorizationFailed},
		{kmsg.ACLOperationDescribe, kerr.TopicAuthorizationFailed},
	} {
		topic := newTopic(t, client)
		req := kmsg.NewPtrCreateACLsRequest()
		rule := kmsg.NewCreateACLsRequestCreation()
		rule.ResourceType, rule.ResourceName, rule.ResourcePatternType = kmsg.ACLResourceTypeTopic, topic, kmsg.ACLResourcePatternTypeLiteral
		rule.Principal, rule.Host, rule.Operation, rule.PermissionType = "User:plain", "*", c.operation, kmsg.ACLPermissionTypeDeny
		req.Creations = append(req.Creations, rule)
		if _, err := req.RequestWith(t.Context(), client); err != nil {
			t.Fatal(err)
		}
		cfg := kafka.Config{URL: "kafka://plain:plain-secret@" + server.Login(false)}
		err := publishOne(t, cfg, topic)
		for end := time.Now().Add(patience); err == nil && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			err = publishOne(t, cfg, topic) // a new rule takes a moment to reach who obeys it
		}
		if !relay.IsUnavailable(err) || !errors.Is(err, c.code) || relay.HintOf(err) == "" {
			t.Errorf("without the right to %v: %v, want unavailable with a hint", c.operation, err)
		}
		if found, err := newBroker(t, cfg).CheckDestination(t.Context(), topic); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "Write") {
			t.Errorf("without the right to %v: %v, %v", c.operation, found, err)
		}
	}
}

func TestOAuth_TokenAndExtensionsOnARealServer(t *testing.T) {
	t.Parallel()
	server := private(t)
	topic := newTopic(t, connect(t, server))
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":"relay","iat":%d,"exp":%d}`, time.Now().Unix()-60, time.Now().Unix()+3600)
	cfg := kafka.Config{
		URL: "kafka://" + server.Login(false), SASL: "OAUTHBEARER",
		Extensions: map[string]string{"logicalCluster": "lkc-1", "identityPoolId": "pool-1"},
		Token: func(context.Context) (string, error) {
			return encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + ".", nil
		},
	}
	if err := publishOne(t, cfg, topic); err != nil {
		t.Error(err)
	}

	cfg.Token = func(context.Context) (string, error) { return secret, nil }
	err := publishOne(t, cfg, topic)
	if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "sasl_extensions") || strings.Contains(err.Error(), secret) {
		t.Errorf("a refused token: %v (hint %q)", err, relay.HintOf(err))
	}

	cfg.Token = func(context.Context) (string, error) { return "", relay.Hint(errors.New("no token"), "log in") }
	if err := publishOne(t, cfg, topic); !relay.IsUnavailable(err) || relay.HintOf(err) != "log in" {
		t.Errorf("no token: %v (hint %q), want unavailable with the function's hint", err, relay.HintOf(err))
	}
}

func TestOAuth_Mistakes(t *testing.T) {
	t.Parallel()
	const bearer = "sasl=OAUTHBEARER&token_file=f&sasl_extensions="
	for query, want := range map[string]string{
		bearer + "a":          "name=value",
		bearer + "a=1,a=2":    "twice",
		bearer + "auth=1":     `name "auth"`,
		bearer + "pool_id=1":  "letters",
		bearer + "a=":         "empty",
		bearer + "a=1%01b=2":  "printable",
		"sasl_extensions=a=1": "need sasl OAUTHBEARER",
	} {
		cfg, err := kafka.Parse("kafka://127.0.0.1?"+query, nil)
		if err == nil {
			_, err = cfg.ClientOptions()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", query, err, want)
		}
	}
}

// An accepted extension never contains the separator of the SASL message.
func FuzzExtensions(f *testing.F) {
	f.Add("logicalCluster=lkc-1, identityPoolId=pool-1")
	f.Add("a=\x01")
	f.Fuzz(func(t *testing.T, text string) {
		cfg, err := kafka.Parse("kafka://127.0.0.1", map[string]string{"sasl": "OAUTHBEARER", "token_file": "f", "sasl_extensions": text})
		if err == nil {
			_, err = cfg.ClientOptions()
		}
		if err == nil && strings.Contains(text, "\x01") {
			t.Errorf("%q was accepted", text)
		}
	})
}
