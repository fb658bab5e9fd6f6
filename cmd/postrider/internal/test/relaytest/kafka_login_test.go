package relaytest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth/awsauthtest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/relay"
)

// saslRecorder is a Kafka cluster that accepts every login and keeps the SASL messages.
type saslRecorder struct {
	url string

	mu       sync.Mutex
	messages []string
}

func newSASLRecorder(t *testing.T) *saslRecorder {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	r := &saslRecorder{url: "kafka://" + cluster.ListenAddrs()[0]}
	cluster.ControlKey(int16(kmsg.SASLHandshake), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return req.ResponseKind(), nil, true
	})
	cluster.ControlKey(int16(kmsg.SASLAuthenticate), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		message := req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes
		r.mu.Lock()
		defer r.mu.Unlock()
		r.messages = append(r.messages, string(message))
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		if json.Valid(message) { // MSK answers a login with a document
			resp.SASLAuthBytes = []byte("{}")
		}
		return resp, nil, true
	})
	return r
}

// logIn connects with a broker's options, and returns the last SASL message.
func (r *saslRecorder) logIn(t *testing.T, options map[string]any) (string, error) {
	t.Helper()
	options["connect_timeout"] = "30s"
	b, err := plugins.NewBroker(config.Broker{URL: r.url, Options: options}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(t.Context())
	if _, err := b.(relay.Checker).Check(t.Context()); err != nil {
		return "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.messages[len(r.messages)-1], nil
}

func TestKafkaLogin_MSKUsesTheCredentialChain(t *testing.T) {
	aws, cluster := awsauthtest.Start(t), newSASLRecorder(t)
	t.Setenv("AWS_REGION", "eu-west-1")
	expect := func(profile, key string) {
		t.Helper()
		message, err := cluster.logIn(t, map[string]any{"sasl": "aws_msk_iam", "aws_profile": profile})
		if err != nil {
			t.Fatal(err)
		}
		clitest.Contains(t, message, `"x-amz-credential":"`+key)
	}
	_, err := cluster.logIn(t, map[string]any{"sasl": "AWS_MSK_IAM"})
	if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "AWS identity") {
		t.Errorf("without credentials: %v (hint %q)", err, relay.HintOf(err))
	}
	aws.UseWebIdentity(t)
	expect("", "WEB1/")

	// These sources keep their rank, whatever else the environment names.
	t.Setenv("AWS_PROFILE", "absent")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", aws.URL+"/container")
	expect("", "CONTAINER")
	t.Setenv("AWS_ACCESS_KEY_ID", "ENV")
	t.Setenv("AWS_SECRET_ACCESS_KEY", clitest.Canary)
	expect("", "ENV/")

	aws.WriteKey(t, "relay", "FILE")
	expect("relay", "FILE/")
	cluster.url = strings.Replace(cluster.url, "//", "//URL:secret@", 1)
	expect("relay", "URL/")
}

func TestKafkaLogin_ClientCredentials(t *testing.T) {
	t.Parallel()
	cluster := newSASLRecorder(t)
	var issued atomic.Int64
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		id, secret, _ := r.BasicAuth()
		if id != "relay" || secret != clitest.Canary || r.FormValue("grant_type") != "client_credentials" ||
			r.FormValue("scope") != "read write" || r.FormValue("audience") != "cluster" {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error":"invalid_client","error_description":%q}`, clitest.Canary)
			return
		}
		fmt.Fprintf(w, `{"access_token":"token-%d","expires_in":3600}`, issued.Add(1))
	}))
	defer endpoint.Close()
	message, err := cluster.logIn(t, map[string]any{
		"sasl": "OAUTHBEARER", "token_url": endpoint.URL, "client_id": "relay", "client_secret": clitest.Canary,
		"scope": []any{"read", "write"}, "audience": "cluster", "sasl_extensions": []any{"logicalCluster=lkc-1", "identityPoolId=pool-1"},
	})
	if want := "n,,\x01auth=Bearer token-1\x01identityPoolId=pool-1\x01logicalCluster=lkc-1\x01\x01"; message != want {
		t.Errorf("%q, %v; want %q", message, err, want)
	}

	// program fails the test if the secret is printed.
	env := append(clitest.NewFileDB(t).Env(), "POSTRIDER_BROKER="+cluster.url+"?sasl=OAUTHBEARER&connect_timeout=30s&client_id=other&client_secret="+clitest.Canary+
		"&token_url="+strings.ReplaceAll(endpoint.URL, "/", "%2F"))
	clitest.Contains(t, clitest.Must(t, env, "config", "print"), "client_secret=***", "client_id=other")
	clitest.Must(t, env, "migrate", "up")
	clitest.Contains(t, clitest.Program(t, env, "doctor").Shown(), "status 401 (invalid_client)", "check token_url, client_id")
}

func TestKafkaLogin_Mistakes(t *testing.T) {
	t.Parallel()
	const bearer = "sasl=OAUTHBEARER&"
	for query, want := range map[string]string{
		"client_id=a":                       `"client_id": needs sasl OAUTHBEARER`,
		bearer + "aws_profile=a":            `"aws_profile": needs sasl AWS_MSK_IAM`,
		bearer:                              "needs token_file, or token_url",
		bearer + "token_file=f&client_id=a": "cannot be combined with client_id",
		bearer + "client_id=a":              "token_url: missing",
		bearer + "client_secret=" + clitest.Canary: "client_id: missing",
		bearer + "scope=a":                         "exactly one",
		bearer + "client_secret_file=absent":       "client_secret_file: open absent",
		bearer + "token_url=http://idp.invalid":    "must use https",
		bearer + "token_url=idp.invalid":           "not of the form",
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, clitest.NewFileDB(t).Env(), "config", "check", "--broker", "kafka://127.0.0.1?"+query).Shown(), want)
	}
}
