package consumetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// tokenEndpoint issues tokens to the client "relay" while it is up. Its refusals repeat the secret.
type tokenEndpoint struct {
	url    string
	up     atomic.Bool
	issued atomic.Int64
}

func newTokenEndpoint(t *testing.T) *tokenEndpoint {
	e := new(tokenEndpoint)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if id, secret, _ := r.BasicAuth(); !e.up.Load() || id != "relay" || secret != clitest.Canary || r.FormValue("scope") != "read write" {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error":"invalid_client","error_description":%q}`, clitest.Canary)
			return
		}
		fmt.Fprintf(w, `{"access_token":"%s-%d","expires_in":3600}`, clitest.Canary, e.issued.Add(1))
	}))
	t.Cleanup(server.Close)
	e.url = server.URL
	return e
}

func TestWebhookLogin_ARelayWaitsForTheTokenEndpoint(t *testing.T) {
	t.Parallel()
	endpoint, h, dir := newTokenEndpoint(t), newRecordingHandler(t, acceptAll), t.TempDir()
	env := append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_CONFIG="+clitest.PutFile(t, dir, "postrider.yaml", fmt.Sprintf(`
brokers:
  - url: %s
    options: {allow_private: 127.0.0.1, token_url: %q, client_id: relay, client_secret_file: %q, scope: [read, write]}
routes: [{max_attempts: 1, on_failure: dead_letter}]
`, h.url, endpoint.url, clitest.PutFile(t, dir, "secret", clitest.Canary))))
	clitest.Must(t, env, "write", "--topic", "orders", "--key", "k", "--payload", "1")
	clitest.Must(t, env, "write", "--topic", "orders", "--key", "k", "--payload", "2")
	clitest.Contains(t, clitest.Program(t, env, "doctor").Shown(), "status 400 (invalid_client)", "check token_url, client_id")

	r := clitest.StartRelay(t, env)
	r.WaitFor(t, `webhook: get an OAuth token`)
	endpoint.up.Store(true)
	for i, got := range h.await(t, r, 2) {
		got.expect(t, fmt.Sprint(i+1), "Authorization", "Bearer "+clitest.Canary+"-1")
	}
	r.MustStop(t)
	clitest.SilentOn(t, "the log", r.Errors.String())
}

func TestWebhookLogin_AConsumerSendsTheToken(t *testing.T) {
	t.Parallel()
	endpoint, in, h := newTokenEndpoint(t), newInflow(t), newRecordingHandler(t, acceptAll)
	endpoint.up.Store(true)
	in.send(t, "order-1", "k", "first", "Authorization", "the producer's own")
	login := url.Values{"token_url": {endpoint.url}, "client_id": {"relay"}, "client_secret": {clitest.Canary}, "scope": {"read,write"}}
	r := startConsumer(t, clitest.NewFileDB(t).Env(), "billing", in.url, h.url+"?"+login.Encode())
	h.await(t, r, 1)[0].expect(t, "first", "Authorization", "Bearer "+clitest.Canary+"-1")
	r.MustStop(t)
	clitest.SilentOn(t, "the log", r.Errors.String())
}

func TestWebhookLogin_Mistakes(t *testing.T) {
	t.Parallel()
	const login = "?token_url=https%3A%2F%2Fidp.invalid&client_id=a&client_secret=" + clitest.Canary
	for broker, want := range map[string]string{
		"https://hook.invalid?client_secret=" + clitest.Canary:    "token_url: missing",
		"https://hook.invalid?token_url=http%3A%2F%2Fidp.invalid": "must use https",
		"https://hook.invalid?client=a":                           "client_id, client_secret,",
		"kafka://kafka.invalid?client=a":                          "client_id, client_secret,",
		"https://hook.invalid?allow_http_login=perhaps":           "not true or false",
		"https://hook.invalid" + login + "&token_file=f":          "only one of them",
		"https://app:" + clitest.Canary + "@hook.invalid" + login: "only one of them",
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, clitest.NewFileDB(t).Env(), "config", "check", "--broker", broker).Shown(), want)
	}
	clitest.Must(t, clitest.NewFileDB(t).Env(), "config", "check", "--broker", "https://hook.invalid"+strings.Replace(login, "https", "http", 1)+"&allow_http_login=true&resource=urn:api")
}
