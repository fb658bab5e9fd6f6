package webhook

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestToken_AFailingSourceIsAnOutage(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(context.Context) (string, error){
		"refusing":  func(context.Context) (string, error) { return "", errors.New("no token today") },
		"silent":    func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() },
		"malformed": func(context.Context) (string, error) { return "hidden\ntoken", nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var up atomic.Bool
				cfg := Config{URL: "https://own.example/in", SuspectUnanswered: true, RejectStatuses: []int{401, 500}}
				cfg.Token = func(ctx context.Context) (string, error) {
					if up.Load() {
						return "hidden-token", nil
					}
					return fail(ctx)
				}
				w, stop := start(t, cfg, relay.Route{MaxAttempts: 1, OnFailure: relay.OnFailureDeadLetter}, func(r *request) int {
					if r.header.Get("Authorization") != "Bearer hidden-token" {
						return http.StatusUnauthorized
					}
					return http.StatusOK
				})
				w.write("orders", 3, 2, nil)
				time.Sleep(10 * time.Minute)
				up.Store(true)
				w.drained(2 * time.Minute)
				stop()
				if sent, taken := len(w.far.all(every)), len(w.far.all(accepted)); sent != 6 || taken != 6 {
					t.Errorf("%d requests, %d accepted, want 6", sent, taken)
				}
				if strings.Contains(w.log.String(), "hidden") {
					t.Errorf("the log shows the token: %s", &w.log)
				}
			})
		})
	}
}

func TestToken_GoesOnlyToTheBrokersURL(t *testing.T) {
	t.Parallel()
	var failure error
	var asked int
	var refused []string
	b, err := New(Config{
		URL: "https://own.example/in", Concurrency: 1,
		Token:        func(context.Context) (string, error) { asked++; return "token", failure },
		TokenRefused: func(token string) { refused = append(refused, token) },
	})
	testutil.Must(t, err)
	far := &receivers{answer: func(*request) int { return http.StatusUnauthorized }}
	b.connections.transport = far
	own, foreign := relay.Event{Topic: "t", Destination: "t"}, relay.Event{Topic: "t", Destination: "https://other.example/in"}

	b.Publish(t.Context(), []relay.Event{own, foreign})
	if got := far.all(every); len(got) != 2 || got[0].header.Get("Authorization") != "Bearer token" || got[1].header.Get("Authorization") != "" {
		t.Errorf("requests: %v", got)
	}
	if len(refused) != 1 || refused[0] != "token" {
		t.Errorf("refused: %q", refused)
	}

	far.answer = func(*request) int { return http.StatusForbidden }
	b.Publish(t.Context(), []relay.Event{own, foreign})
	if len(refused) != 2 {
		t.Errorf("refused after 403: %q", refused)
	}

	failure, asked, far.answer = errors.New("no token today"), 0, func(*request) int { return http.StatusOK }
	errs := b.Publish(t.Context(), []relay.Event{own, own, foreign})
	if !relay.IsUnavailable(errs[0]) || !relay.IsUnavailable(errs[1]) || errs[2] != nil || asked != 1 {
		t.Errorf("without a token: %v after %d requests for one", errs, asked)
	}
	if _, err := b.Check(t.Context()); !errors.Is(err, failure) || !relay.IsUnavailable(err) {
		t.Errorf("check without a token: %v", err)
	}
}
