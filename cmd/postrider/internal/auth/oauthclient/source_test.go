package oauthclient

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const secret = "hidden-secret"

func write(t *testing.T, file, text string) string {
	t.Helper()
	testutil.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// newSource returns a source for an HTTPS endpoint, with the secret in a file.
func newSource(t *testing.T, endpoint http.HandlerFunc) *Source {
	t.Helper()
	server := httptest.NewTLSServer(endpoint)
	t.Cleanup(server.Close)
	dir := t.TempDir()
	s, err := New(Config{
		TokenURL: server.URL, ClientID: "relay", SecretFile: write(t, filepath.Join(dir, "secret"), secret+"\n"),
		CAFile: write(t, filepath.Join(dir, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))),
	})
	testutil.Must(t, err)
	return s
}

func answer(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}

func TestToken_IsCachedAndRefreshed(t *testing.T) {
	var issued atomic.Int64
	var down atomic.Bool
	s := newSource(t, func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			answer(w, http.StatusServiceUnavailable, "")
			return
		}
		_, password, _ := r.BasicAuth()
		answer(w, http.StatusOK, fmt.Sprintf(`{"access_token":"%d-%s","expires_in":3600}`, issued.Add(1), password))
	})
	now := time.Now()
	s.now = func() time.Time { return now }
	expect := func(want string) {
		t.Helper()
		if got, err := s.Token(t.Context()); got != want || (err != nil) != (want == "") {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	var logins sync.WaitGroup
	for range 8 {
		logins.Go(func() { expect("1-" + secret) })
	}
	logins.Wait()
	write(t, s.cfg.SecretFile, "rotated")
	now = now.Add(40 * time.Minute)
	expect("1-" + secret)
	now = now.Add(10 * time.Minute)
	expect("2-rotated")
	down.Store(true)
	now = now.Add(50 * time.Minute)
	expect("2-rotated") // the refresh fails, but the token is still valid
	now = now.Add(10 * time.Minute)
	expect("")
	down.Store(false)
	now = now.Add(longestPause)
	expect("3-rotated")
}

func TestToken_ASlowAnswerServesTheNextLogin(t *testing.T) {
	var issued atomic.Int64
	release := make(chan struct{})
	s := newSource(t, func(w http.ResponseWriter, _ *http.Request) {
		<-release
		answer(w, http.StatusOK, fmt.Sprintf(`{"access_token":"%d"}`, issued.Add(1)))
	})
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if _, err := s.Token(ctx); err == nil || !strings.Contains(err.Error(), "in time") {
		t.Errorf("%v, want a timeout", err)
	}
	close(release)
	if token, err := s.Token(t.Context()); token != "1" {
		t.Errorf("%q, %v; want the first token", token, err)
	}
}

func TestToken_ErrorsQuoteNoResponse(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{401, `{"error":"invalid_client","error_description":"` + secret + `"}`, "status 401 (invalid_client)"},
		{400, `{"error":"` + secret + `"}`, "status 400"},
		{500, secret, "status 500"},
		{307, "", "status 307"},
		{200, `{"id_token":"` + secret + `"}`, "no readable access token"},
		{200, `{"access_token":"` + secret + `","expires_in":-5}`, "expired"},
	} {
		s := newSource(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/elsewhere" {
				t.Error("a redirect was followed")
			}
			w.Header().Set("Location", "/elsewhere")
			answer(w, c.status, c.body)
		})
		if _, err := s.Token(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%v, want %q and no secret", err, c.want)
		}
	}
}

func TestToken_VerifiesTheEndpoint(t *testing.T) {
	s := newSource(t, func(http.ResponseWriter, *http.Request) { t.Error("an unverified endpoint got the secret") })
	s.cfg.CAFile = ""
	if _, err := s.Token(t.Context()); !strings.Contains(relay.HintOf(err), "token_ca_file") {
		t.Errorf("%v (hint %q)", err, relay.HintOf(err))
	}
}

func TestToken_AMalformedResponseIsNotQuoted(t *testing.T) {
	s := newSource(t, func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprint(conn, secret+"\r\n\r\n")
			_ = conn.Close()
		}
	})
	if _, err := s.Token(t.Context()); err == nil || !strings.Contains(err.Error(), "malformed") || strings.Contains(err.Error(), secret) {
		t.Errorf("%v, want no secret", err)
	}
}

// agingSource returns a source that holds the token "1", which lasts an hour, and a function that
// advances its clock. The endpoint answers later requests with later.
func agingSource(t *testing.T, later func(w http.ResponseWriter, n int64)) (s *Source, advance func(time.Duration)) {
	t.Helper()
	var requests, elapsed atomic.Int64
	s = newSource(t, func(w http.ResponseWriter, _ *http.Request) {
		if n := requests.Add(1); n > 1 {
			later(w, n)
			return
		}
		answer(w, http.StatusOK, `{"access_token":"1","expires_in":3600}`)
	})
	start := time.Now()
	s.now = func() time.Time { return start.Add(time.Duration(elapsed.Load())) }
	expectToken(t.Context(), t, s, "1")
	return s, func(d time.Duration) { elapsed.Add(int64(d)) }
}

func expectToken(ctx context.Context, t *testing.T, s *Source, want string) {
	t.Helper()
	if got, err := s.Token(ctx); got != want {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}

func TestToken_AFailingEndpointIsNotAskedForEachCaller(t *testing.T) {
	var failed atomic.Int64
	s, advance := agingSource(t, func(w http.ResponseWriter, _ int64) {
		failed.Add(1)
		answer(w, http.StatusServiceUnavailable, "")
	})
	advance(50 * time.Minute)
	expectToken(t.Context(), t, s, "1")
	once := failed.Load()
	for range 100 {
		expectToken(t.Context(), t, s, "1")
	}
	advance(requestTimeout)
	expectToken(t.Context(), t, s, "1")
	if once == 0 || failed.Load() != 2*once {
		t.Errorf("%d requests, want two renewals of %d", failed.Load(), once)
	}
}

// unenforcedDeadline has a deadline that its Done channel never reports.
type unenforcedDeadline struct{ context.Context } //nolint:containedctx // it is a context

func (unenforcedDeadline) Deadline() (time.Time, bool) { return time.Now().Add(time.Millisecond), true }

func TestToken_ASilentEndpointLeavesTheCallerTime(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	s, advance := agingSource(t, func(http.ResponseWriter, int64) { <-release })
	advance(50 * time.Minute)
	expectToken(unenforcedDeadline{t.Context()}, t, s, "1")
	expectToken(t.Context(), t, s, "1")
	if result := s.requests.DoChan("", func() (any, error) { return "new", nil }); !isShared(result, release) {
		t.Error("a caller waited until the request had ended")
	}
}

// isShared ends the request in flight, and reports whether there was one.
func isShared(result <-chan singleflight.Result, release chan struct{}) bool {
	for {
		select {
		case release <- struct{}{}:
		case r := <-result:
			return r.Shared
		}
	}
}

func TestRefused_ReplacesTheTokenButNotAtOnce(t *testing.T) {
	s, advance := agingSource(t, func(w http.ResponseWriter, n int64) {
		answer(w, http.StatusOK, fmt.Sprintf(`{"access_token":"%d","expires_in":3600}`, n))
	})
	s.Refused("1")
	expectToken(t.Context(), t, s, "1")
	advance(shortestUse)
	expectToken(t.Context(), t, s, "2")
	advance(time.Minute)
	s.Refused("1") // a late answer
	expectToken(t.Context(), t, s, "2")
	s.Refused("2")
	expectToken(t.Context(), t, s, "3")
}

func TestRefused_ALastingRefusalBuysOneTokenAnHour(t *testing.T) {
	var issued atomic.Int64
	s, advance := agingSource(t, func(w http.ResponseWriter, n int64) {
		issued.Store(n)
		answer(w, http.StatusOK, fmt.Sprintf(`{"access_token":"%d","expires_in":86400}`, n))
	})
	const probe = 15 * time.Second
	for range 10 * longestUse / probe {
		token, err := s.Token(t.Context())
		testutil.Must(t, err)
		advance(probe) // other requests may pass meanwhile
		s.Refused(token)
	}
	n := issued.Load()
	if n != 19 { // ten while the pause grows, which takes 85 minutes
		t.Errorf("%d tokens in ten hours, want 19", n)
	}
	advance(longestUse)
	expectToken(t.Context(), t, s, fmt.Sprint(n+1))
	advance(trialTime)
	s.Refused(fmt.Sprint(n + 1)) // it has worked, and is now revoked
	expectToken(t.Context(), t, s, fmt.Sprint(n+2))
}

func TestToken_PausesAfterAFailedRequest(t *testing.T) {
	for retryAfter, want := range map[string]int64{"": 14, "60": 5, "36000": 1} {
		var asked atomic.Int64
		s, advance := agingSource(t, func(w http.ResponseWriter, _ int64) {
			asked.Add(1)
			w.Header().Set("Retry-After", retryAfter)
			answer(w, http.StatusTooManyRequests, "")
		})
		advance(time.Hour)
		for range 10 * longestPause / time.Second {
			if _, err := s.Token(t.Context()); err == nil || !strings.Contains(err.Error(), "429") {
				t.Fatal(err)
			}
			advance(time.Second)
		}
		advance(longestUse) // no pause is longer
		expectToken(t.Context(), t, s, "")
		if asked.Load() != want+1 {
			t.Errorf("Retry-After %q: %d requests, want %d", retryAfter, asked.Load(), want+1)
		}
	}
}

func TestToken_ReportsTheCauseHoweverTheProviderTakesTheSecret(t *testing.T) {
	for _, takesBasic := range []bool{true, false} {
		for _, code := range []string{"invalid_scope", "access_denied", ""} {
			var wrongWay atomic.Int64
			s := newSource(t, func(w http.ResponseWriter, r *http.Request) {
				switch _, _, basic := r.BasicAuth(); {
				case basic != takesBasic:
					wrongWay.Add(1)
					answer(w, http.StatusUnauthorized, `{"error":"invalid_client"}`)
				case code != "":
					answer(w, http.StatusBadRequest, `{"error":"`+code+`"}`)
				default:
					answer(w, http.StatusOK, `{"access_token":"`+r.FormValue("resource")+`"}`)
				}
			})
			s.cfg.Resources = []string{"urn:api"}
			if _, err := s.Token(t.Context()); !strings.Contains(fmt.Sprint(err), code) {
				t.Errorf("Basic %t: %v, want %s", takesBasic, err, code)
			}
			if code == "" {
				s.now = func() time.Time { return time.Now().Add(time.Hour) }
				expectToken(t.Context(), t, s, "urn:api")
			}
			if wrongWay.Load() > 1 {
				t.Errorf("Basic %t: the way that worked was forgotten", takesBasic)
			}
		}
	}
}
