package admin_test

import (
	"encoding/base64"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const token = canary + "-token"

func tokenFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestGuard_StandsBeforeEveryRoute(t *testing.T) {
	t.Parallel()
	const admitted = 0
	open, locked := admin.Config{Actions: true}, admin.Config{Actions: true, TokenFile: tokenFile(t)}
	readers := admin.Config{Actions: true, Authorize: func(r *http.Request) (string, bool) { return "ann", r.Method == http.MethodGet }}
	for name, c := range map[string]struct {
		cfg       admin.Config
		headers   []string
		get, post int
	}{
		"this machine":                {open, nil, admitted, admitted},
		"read-only by default":        {admin.Config{}, nil, admitted, 403},
		"DNS rebinding":               {open, []string{"Host", "localhost.evil.example:9464", "Sec-Fetch-Site", "same-origin"}, 403, 403},
		"a forged Host":               {open, []string{"Peer", "192.0.2.1:4000"}, 403, 403},
		"a proxy on this machine":     {open, []string{"X-Forwarded-For", "192.0.2.1"}, 403, 403},
		"another site":                {open, []string{"Sec-Fetch-Site", "cross-site"}, 403, 403},
		"a link on another site":      {open, []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, 403, 403},
		"another port":                {open, []string{"Sec-Fetch-Site", "same-site"}, 403, 403},
		"an old browser":              {open, []string{"Origin", "http://evil.example"}, admitted, 403},
		"a form":                      {open, []string{"Content-Type", "text/plain; application/json"}, admitted, 415},
		"no token":                    {locked, nil, 401, 401},
		"a wrong token":               {locked, []string{"Authorization", "Bearer x"}, 401, 401},
		"the token from afar":         {locked, []string{"Authorization", "Bearer " + token, "Host", "ops.example", "Peer", "192.0.2.1:4000"}, admitted, admitted},
		"another site by the ingress": {locked, []string{"Authorization", "Bearer " + token, "Sec-Fetch-Site", "cross-site"}, 403, 403},
		"an empty token file":         {admin.Config{TokenFile: os.DevNull}, nil, 500, 500},
		"past the ingress":            {admin.Config{Actions: true, UserHeader: "X-User"}, nil, admitted, 403},
		"the application's sign-on":   {readers, []string{"Host", "ops.example"}, admitted, 403},
	} {
		h := admin.Handler(&fake{}, c.cfg)
		for _, route := range h.Routes() {
			want := c.get
			if strings.HasPrefix(route, "POST") {
				want = c.post
			}
			got := send(h, route, "{}", c.headers...).Code
			if got == http.StatusOK || got == http.StatusNotFound { // no database was named
				got = admitted
			}
			if got != want {
				t.Errorf("%s: %s: %d, want %d", name, route, got, want)
			}
		}
	}
}

func TestGuard_StandsBeforeTheMetrics(t *testing.T) {
	t.Parallel()
	h := admin.Handler(&fake{}, admin.Config{})
	for request, want := range map[string]int{
		"/metrics Peer 192.0.2.1:4000": 403,

		"/metrics Sec-Fetch-Site cross-site Sec-Fetch-Dest image":    403,
		"/progressz Sec-Fetch-Site cross-site Sec-Fetch-Dest iframe": 403,
		"/ Sec-Fetch-Site cross-site Sec-Fetch-Dest document":        200,
	} {
		words := strings.Fields(request)
		if got := send(h, "GET "+words[0], "", words[1:]...).Code; got != want {
			t.Errorf("%s: %d, want %d", request, got, want)
		}
	}
}

func TestGuard_HeadersOnEveryAnswer(t *testing.T) {
	t.Parallel()
	h := admin.Handler(&fake{}, admin.Config{BasePath: "/a/b"})
	for route, want := range map[string]int{
		"GET /a/b/": 200, "GET /a/b": 307, "GET /": 404, "GET /a/b/page/app.js": 200, "GET /a/b/page/..%2Fpage.go": 404,
		"GET /a/b/api/status": 200, "GET /a/b/api/pause": 405, "OPTIONS /a/b/api/pause": 405,
	} {
		got := send(h, route, "")
		policy := got.Header().Get("Content-Security-Policy")
		if got.Code != want || !strings.Contains(policy, "frame-ancestors 'none'") || strings.Contains(policy, "unsafe") ||
			got.Header().Get("Cache-Control") != "no-store" || got.Header().Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: %d %v, want %d", route, got.Code, got.Header(), want)
		}
	}
}

func TestGuard_TheAuditNamesWhoSignedOn(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.headers = []string{"X-User", "carol"}
	for want, cfg := range map[string]admin.Config{
		"mallory": {Actions: true},
		"carol":   {Actions: true, UserHeader: "X-User"},
		"dave":    {Actions: true, Authorize: func(*http.Request) (string, bool) { return "dave", true }},
	} {
		w.serve(cfg)
		w.post("pause?kind=topic&name="+want, `{"by":"mallory"}`).has("changed", "true")
		w.get("audit").has("entries.0.by", want+" (web)")
	}
}

func TestS69_NoRouteShowsTheCanary(t *testing.T) {
	eachWorld(t, func(t *testing.T, w *world) {
		w.serve(admin.Config{Actions: true, TokenFile: tokenFile(t)})
		w.headers = []string{"Authorization", "Bearer " + token}
		w.trouble()
		const key = "key=" + canary + "-order"
		body := confirmed(w.post("preview?action=retry&"+key, "{}"), 0)
		w.leaveAborted()
		silent := func(what, text string) {
			if strings.Contains(text, canary) || strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(canary))) {
				t.Errorf("%s shows the canary: %s", what, text)
			}
		}
		served := map[string]bool{"GET /api/content": true} // which is the point
		served["GET /api/schemas"] = true                   // which needs a pattern of schemas, and has only their names
		scan := func(body string) {
			for _, route := range append(w.page.Routes(), "GET /", "GET /metrics", "GET /progressz") {
				for query := range strings.FieldsSeq("id=1 id=2 id=4 id=99 state=delivered state=dead state=held&" + key + " action=retry&" + key +
					" action=dead+retry operation=1 kind=topic&name=t state=held&cursor=" + canary + " " + key + "%zz " + key) {
					r := w.call(route+"?"+query, body)
					served[route] = served[route] || r.Code == http.StatusOK
					silent(route+"?"+query, r.Body.String())
					if !strings.Contains(route, "/api/") || route == "GET /api/doctor" || route == "GET /api/status" {
						break // they take no query
					}
				}
			}
		}
		scan(body)
		for _, route := range w.page.Routes() {
			if !served[route] {
				t.Errorf("%s never succeeded: give it a query", route)
			}
		}
		silent("audit", w.get("audit").Body.String()+w.get("operations").Body.String())
		w.outbox.Names.Prefix, w.outbox.Names.Table = "missing", "missing"
		w.serve(admin.Config{Actions: true, TokenFile: tokenFile(t)})
		scan(body)
		ok(0, w.outbox.DB.Close())(w)
		scan(`{"rate":"` + canary + `"}`)
		w.headers[1] += "-wrong"
		scan(body)
		silent("the log", w.log.String())
	})
}

// leaveAborted makes operation 1, which can be aborted and continued.
func (w *world) leaveAborted() {
	w.act("action=dead+discard&id=5", "1")
	w.exec("UPDATE outbox_operation SET state = 'aborted'")
}

func TestContent_OnlyWhenAllowedAndAfterTheRedaction(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.write("orders", "k", "plain", "card", "odd", "long")
	w.serve(admin.Config{})
	w.get("content?id=1").fails(http.StatusForbidden)
	w.serve(admin.Config{Payloads: true, Redact: func(c *admin.Content) error {
		switch c.Type {
		case "card":
			c.Payload, c.Headers["secret"] = []byte("***"), "***"
		case "odd":
			return errors.New(string(c.Payload))
		case "long":
			c.Payload = make([]byte, 64<<10+1)
		}
		return nil
	}})
	w.get("content?id=1").has("headers.secret cut", canary+"-header false")
	w.get("content?id=2").has("headers.secret payload_base64", "*** Kioq")
	w.get("content?id=4").has("cut", "true")
	withheld := w.get("content?id=3")
	withheld.fails(http.StatusForbidden)
	w.exec(`UPDATE outbox SET headers = '{"traceparent":"00-` + canary + `-0-01"}'`)
	shown := withheld.Body.String() + w.get("event?id=2").has("trace_id", "").Body.String() + w.log.String()
	if strings.Contains(shown, canary) || strings.Count(shown, "payload shown") != 3 {
		t.Error(shown)
	}
}

func TestScrub_ChangesErrorsAndLeavesNames(t *testing.T) {
	t.Parallel()
	const secret = `sh"<op`
	f := &fake{}
	f.set(relay.DatabaseStatus{Name: secret, Error: "password " + secret})
	w := &world{t: t, page: admin.Handler(f, admin.Config{Scrub: strings.NewReplacer(secret, "***").Replace})}
	w.get("status").has("databases.0.name databases.0.error concerns.0.cause", secret+" password *** password ***")
}

const readToken = canary + "-reader"

func readTokenFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "read-token")
	testutil.Must(t, os.WriteFile(file, []byte(readToken+"\n"), 0o600))
	return file
}

func TestReadToken_ReadsButNeitherActsNorShowsPayloads(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.write("orders", "k", "plain")
	w.serve(admin.Config{Actions: true, Payloads: true, TokenFile: tokenFile(t), ReadTokenFile: readTokenFile(t)})
	w.headers = []string{"Authorization", "Bearer " + readToken}
	for _, route := range append(w.page.Routes(), "GET /metrics") {
		refused := strings.HasPrefix(route, "POST") || route == "GET /api/content"
		r := w.call(route+"?id=1", "{}")
		if r.Code == http.StatusUnauthorized || refused != (r.Code == http.StatusForbidden) || strings.Contains(r.Body.String(), canary) {
			t.Errorf("%s: %d %s", route, r.Code, r.Body)
		}
	}
	w.get("session").has("actions", "false").has("payloads", "false")
	w.get("events?state=pending").has("events.0.id", "1")

	w.headers[1] = "Bearer " + token
	w.get("session").has("actions", "true").has("payloads", "true")
	w.get("content?id=1").has("cut", "false")
	w.post("pause?kind=topic&name=orders", `{"by":"ann"}`).has("changed", "true")
}

func TestReadToken_BesideAMissingOrEqualToken(t *testing.T) {
	t.Parallel()
	full, reader := tokenFile(t), readTokenFile(t)
	const noDatabase = http.StatusNotFound // the request was admitted
	for name, c := range map[string]struct {
		full, reader, given string
		metrics, post       int
	}{
		"alone":                      {"", reader, readToken, 200, 403},
		"alone, from this machine":   {"", reader, "", 401, 401},
		"in both files":              {reader, reader, readToken, 200, 403},
		"the other file is empty":    {os.DevNull, reader, readToken, 200, 403},
		"its file is empty":          {full, os.DevNull, token, 200, noDatabase},
		"an empty file, no token":    {full, os.DevNull, "", 401, 401},
		"an empty other, no token":   {os.DevNull, reader, "", 401, 401},
		"alone, with its file empty": {"", os.DevNull, "", 500, 500},
	} {
		h := admin.Handler(&fake{}, admin.Config{Actions: true, TokenFile: c.full, ReadTokenFile: c.reader})
		metrics := send(h, "GET /metrics", "", "Authorization", "Bearer "+c.given).Code
		if post := send(h, "POST /api/pause", "{}", "Authorization", "Bearer "+c.given).Code; metrics != c.metrics || post != c.post {
			t.Errorf("%s: %d and %d, want %d and %d", name, metrics, post, c.metrics, c.post)
		}
	}
}
