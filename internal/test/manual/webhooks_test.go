//go:build unix

package manual

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// verifySignatures prints, for each request, its path and the secrets with which a Standard Webhooks library accepts it.
const verifySignatures = `
import json, standardwebhooks
secrets, requests = json.load(open("requests.json"))
def accepts(secret, request):
    try:
        standardwebhooks.Webhook(secret).verify(request["body"], request["headers"])
        return True
    except standardwebhooks.WebhookVerificationError:
        return False
for request in requests:
    print(request["path"], *sorted(name for name, secret in secrets.items() if accepts(secret, request)))
`

// customers are the endpoints of the guide's application, on one server.
type customers struct {
	*reader
	server   *testenv.WebhookServer
	statuses sync.Map // by path; the default is 204
	secrets  map[string]string
	// env is that of the application. The shell's account may be unable to run the cache's Python.
	env []string
}

func (c *customers) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = c.dir, c.env
	return cmd
}

// app runs commands of the application, and returns their output.
func (c *customers) app(script string) string {
	c.t.Helper()
	out, err := c.command(script).CombinedOutput()
	if err != nil {
		c.t.Fatalf("$ %s\n%s%v", script, out, err)
	}
	return string(out)
}

// followUpTo is [reader.followUpTo], but runs the application's steps itself. Without a text, it runs all.
func (c *customers) followUpTo(text string) {
	c.t.Helper()
	for len(c.steps) > 0 && (text == "" || !strings.Contains(c.steps[0].command, text)) {
		s := c.steps[0]
		if !strings.HasPrefix(s.command, "flask ") {
			c.takeStep()
			continue
		}
		c.steps = c.steps[1:]
		if script, background := strings.CutSuffix(s.command, " &\n"); background {
			server := c.command("exec " + script)
			testutil.Must(c.t, server.Start())
			c.t.Cleanup(func() { _ = server.Wait() }) // it ends with the test's context
		} else if out := c.app(s.command); !s.accepts(out, true) {
			c.t.Fatalf("$ %s%s\nThe page shows:\n%s", s.command, out, s.output)
		}
	}
}

func (c *customers) answer(w http.ResponseWriter, r testenv.WebhookRequest) int {
	status, failing := c.statuses.Load(r.URI)
	if !failing {
		return http.StatusNoContent
	}
	if status == http.StatusUnprocessableEntity {
		w.WriteHeader(http.StatusUnprocessableEntity)
		_, _ = io.WriteString(w, "unknown product code")
	}
	return status.(int)
}

func (c *customers) awaitRows(n int, table, condition string) {
	c.t.Helper()
	c.await(fmt.Sprintf(`psql "$DATABASE_URL" -Atc "SELECT count(*) FROM %s WHERE %s" | grep -x %d`, table, condition, n))
}

func (c *customers) expire() {
	c.psql("UPDATE outbox SET created_at = now() - interval '73h', queued_at = now() - interval '73h', retry_at = now()")
}

// signers returns the distinct lines of verifySignatures.
func (c *customers) signers() []string {
	var requests []map[string]any
	for _, r := range c.server.Kept() {
		headers := map[string]string{}
		for name := range r.Header {
			headers[name] = r.Header.Get(name)
		}
		if r.Method == http.MethodPost {
			requests = append(requests, map[string]any{"path": r.URI, "body": string(r.Body), "headers": headers})
		}
	}
	text, err := json.Marshal([]any{c.secrets, requests})
	testutil.Must(c.t, err)
	c.save("requests.json", string(text))
	c.save("verify.py", verifySignatures)
	return slices.Compact(slices.Sorted(slices.Values(strings.Split(strings.TrimSpace(c.app("python3 verify.py")), "\n"))))
}

// Customers subscribe, fail, recover, rotate a secret and leave, while one relay runs. The test
// lets time pass by moving the events' times back.
func TestWebhooks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	python, browser := testenv.Cached(t, "sdk-python/bin/python3"), testenv.Browser(t, repository+"/admin/testdata/browser/customers.cjs")
	c := &customers{secrets: map[string]string{}}
	c.server = testenv.StartWebhook(t, testenv.WebhookConfig{TLS: true, Answer: c.answer})
	_, port, _ := net.SplitHostPort(c.server.Addr())
	_, appPort, _ := net.SplitHostPort(testenv.UnusedAddr(t))
	page, shared := testenv.UnusedAddr(t), "https://localhost:"+port
	c.reader = openOnPostgres(t, "docs/guides/webhooks.md", "www.example.com", c.server.Addr(), "acme.example", c.server.Addr(),
		"5000", appPort, "event_urls: true", "event_urls: true\n      allow_private: 127.0.0.1,::1")
	c.run(fmt.Sprintf(`export POSTRIDER_BROKERS__0__TLS__CA_FILE='%s' POSTRIDER_ADMIN__LISTEN=%s POSTRIDER_ADMIN__ACTIONS=true
		postrider migrate up`, c.server.CAFile(), page))
	c.env = []string{"PATH=" + filepath.Dir(python), "PYTHONDONTWRITEBYTECODE=1", "DATABASE_URL=" + strings.TrimSpace(c.run(`echo "$DATABASE_URL"`))}

	c.statuses.Store("/hooks", http.StatusServiceUnavailable)
	c.followUpTo("postrider status")
	c.secrets["acme"] = c.psql("SELECT secret FROM endpoints")
	for _, name := range []string{"globex", "initech", "hooli"} {
		c.secrets[name] = strings.TrimSpace(c.app(fmt.Sprintf("flask subscribe %s %s/%[1]s", name, shared)))
		c.app("flask pay " + name + " o-1")
	}
	c.awaitRows(3, "outbox_delivered", "true")
	c.awaitRows(1, "outbox", "attempts = 1")
	c.followUpTo("dead retry")
	c.psql("UPDATE outbox SET retry_at = now()")
	c.awaitRows(1, "outbox", "attempts = 2 AND retry_at - now() BETWEEN '6 min' AND '11 min'")

	// A second customer fails, and a third one on its host answers 410.
	c.statuses.Store("/globex", http.StatusUnprocessableEntity)
	c.statuses.Store("/hooli", http.StatusGone)
	c.app("flask pay globex o-2; flask pay globex o-3; flask pay hooli o-2")
	c.awaitRows(2, "outbox", "last_error LIKE '%unknown product code%'")
	c.expire()
	c.awaitRows(4, "outbox_dead", "true")
	c.statuses.Delete("/hooks")
	c.statuses.Delete("/globex")
	c.followUpTo("flask rotate")
	browser.Env = append(browser.Env, "ORIGIN=http://"+page, "CUSTOMER=localhost:"+port)
	if out, err := browser.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c.awaitRows(6, "outbox_delivered", "true")
	c.awaitRows(1, "outbox_dead", "cause LIKE '%410%'")

	c.followUpTo("flask unsubscribe")
	c.secrets["rotated"] = c.psql("SELECT secret FROM endpoints WHERE id = 1")
	testutil.Eventually(t, "a request with both secrets", func() bool {
		c.app("flask pay acme o-18")
		return slices.Contains(c.signers(), "/hooks acme rotated")
	})

	// An event that was written before its customer left is not sent.
	leaving := shared + "/initech" // as the customer knows it
	c.run("postrider pause --destination " + leaving)
	c.app("flask pay initech o-2; flask unsubscribe initech")
	c.awaitRows(1, "outbox", "held IS NOT NULL OR key LIKE '%o-2'")
	c.run("postrider why --key " + c.psql("SELECT key FROM outbox WHERE key LIKE '%o-2'") + " | grep paused")
	c.run("postrider resume --destination " + leaving)
	c.awaitRows(1, "outbox_dead", "cause LIKE '%removed the endpoint%'")
	c.followUpTo("")

	// An event also expires while its customer cannot be reached.
	c.app("flask subscribe absent https://" + testenv.UnusedAddr(t))
	c.psql(`INSERT INTO outbox (topic, key, payload, headers, queued_at)
		SELECT 'webhooks', id || '/absent', '{}', jsonb_build_object('endpoint', url), now() - interval '71:59:57' FROM endpoints WHERE customer = 'absent'`)
	c.awaitRows(1, "outbox_dead", "key LIKE '%/absent' AND attempts = 0 AND cause LIKE '%refused%'")

	// It arrives once that customer has moved.
	c.secrets["absent"] = c.psql("SELECT secret FROM endpoints WHERE customer = 'absent'")
	c.app("flask move " + c.psql("SELECT id FROM endpoints WHERE customer = 'absent'") + " " + shared + "/moved")
	c.run("postrider dead retry --yes --destination " + shared + "/moved")
	c.awaitRows(1, "outbox_delivered", "key LIKE '%/absent'")

	want := []string{"/globex globex", "/hooks acme", "/hooks acme rotated", "/hooli hooli", "/initech initech", "/moved absent"}
	if got := c.signers(); !slices.Equal(got, want) {
		t.Errorf("paths with the secrets that verify their requests: %q, want %q", got, want)
	}
	log := c.run("cat relay.log")
	for _, private := range append(slices.Collect(maps.Values(c.secrets)), "localhost", "/hooks") {
		if strings.Contains(log, private) {
			t.Errorf("the log has %q:\n%s", private, log)
		}
	}
}
