package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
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
		if id, secret, _ := r.BasicAuth(); !e.up.Load() || id != "relay" || secret != canary || r.FormValue("scope") != "read write" {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error":"invalid_client","error_description":%q}`, canary)
			return
		}
		fmt.Fprintf(w, `{"access_token":"%s-%d","expires_in":3600}`, canary, e.issued.Add(1))
	}))
	t.Cleanup(server.Close)
	e.url = server.URL
	return e
}

func TestWebhookLogin_ARelayWaitsForTheTokenEndpoint(t *testing.T) {
	t.Parallel()
	endpoint, h, dir := newTokenEndpoint(t), newRecordingHandler(t, acceptAll), t.TempDir()
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_CONFIG="+putFile(t, dir, "postrider.yaml", fmt.Sprintf(`
brokers:
  - url: %s
    options: {allow_private: 127.0.0.1, token_url: %q, client_id: relay, client_secret_file: %q, scope: [read, write]}
routes: [{max_attempts: 1, on_failure: dead_letter}]
`, h.url, endpoint.url, putFile(t, dir, "secret", canary))))
	must(t, env, "write", "--topic", "orders", "--key", "k", "--payload", "1")
	must(t, env, "write", "--topic", "orders", "--key", "k", "--payload", "2")
	contains(t, program(t, env, "doctor").shown(), "status 400 (invalid_client)", "check token_url, client_id")

	r := startRelay(t, env)
	r.waitFor(t, `webhook: get an OAuth token`)
	endpoint.up.Store(true)
	for i, got := range h.await(t, r, 2) {
		got.expect(t, fmt.Sprint(i+1), "Authorization", "Bearer "+canary+"-1")
	}
	r.mustStop(t)
	silentOn(t, "the log", r.errors.String())
}

func TestWebhookLogin_AConsumerSendsTheToken(t *testing.T) {
	t.Parallel()
	endpoint, in, h := newTokenEndpoint(t), newInflow(t), newRecordingHandler(t, acceptAll)
	endpoint.up.Store(true)
	in.send(t, "order-1", "k", "first", "Authorization", "the producer's own")
	login := url.Values{"token_url": {endpoint.url}, "client_id": {"relay"}, "client_secret": {canary}, "scope": {"read,write"}}
	r := startConsumer(t, newFileDB(t).env(), "billing", in.url, h.url+"?"+login.Encode())
	h.await(t, r, 1)[0].expect(t, "first", "Authorization", "Bearer "+canary+"-1")
	r.mustStop(t)
	silentOn(t, "the log", r.errors.String())
}

func TestWebhookLogin_Mistakes(t *testing.T) {
	t.Parallel()
	const login = "?token_url=https%3A%2F%2Fidp.invalid&client_id=a&client_secret=" + canary
	for broker, want := range map[string]string{
		"https://hook.invalid?client_secret=" + canary:            "token_url: missing",
		"https://hook.invalid?token_url=http%3A%2F%2Fidp.invalid": "must use https",
		"https://hook.invalid?client=a":                           "client_id, client_secret,",
		"kafka://kafka.invalid?client=a":                          "client_id, client_secret,",
		"https://hook.invalid?allow_http_login=perhaps":           "not true or false",
		"https://hook.invalid" + login + "&token_file=f":          "only one of them",
		"https://app:" + canary + "@hook.invalid" + login:         "only one of them",
	} {
		contains(t, exits(t, exitMistake, newFileDB(t).env(), "config", "check", "--broker", broker).shown(), want)
	}
	must(t, newFileDB(t).env(), "config", "check", "--broker", "https://hook.invalid"+strings.Replace(login, "https", "http", 1)+"&allow_http_login=true&resource=urn:api")
}
