package webhook

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

// giveReceipt answers a request as the holder of a secret.
func giveReceipt(r *request, secret string, status int) int {
	keys, _ := webhooksig.ParseSecrets(secret)
	r.replies.Set(webhooksig.HeaderReceipt, webhooksig.Receipt(keys[0], r.header.Get(webhooksig.HeaderID), r.header.Get(webhooksig.HeaderTimestamp), status))
	return status
}

func TestReceipt_AnotherProgramAtThePortChangesNothing(t *testing.T) {
	t.Parallel()
	for name, stranger := range map[string]func(*request) int{
		"accepts":            func(*request) int { return http.StatusOK },
		"rejects":            func(*request) int { return http.StatusBadRequest },
		"fails":              func(*request) int { return http.StatusInternalServerError },
		"is gone":            func(*request) int { return http.StatusGone },
		"has another secret": func(r *request) int { return giveReceipt(r, oldSecret, http.StatusOK) },
		"asks for an hour": func(r *request) int {
			r.replies.Set("Retry-After", "3600")
			return http.StatusServiceUnavailable
		},
		"declines": func(r *request) int {
			r.replies.Set(webhooksig.HeaderRetry, webhooksig.RetryNever)
			return http.StatusRequestEntityTooLarge
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var back atomic.Bool
				cfg := Config{URL: "https://app.example.com", Secret: newSecret, Receipt: true, RejectStatuses: []int{500}, SuspectUnanswered: true}
				w, stop := start(t, cfg, relay.Route{MaxAttempts: 1, OnFailure: relay.OnFailureDeadLetter}, func(r *request) int {
					if back.Load() {
						return giveReceipt(r, newSecret, http.StatusNoContent)
					}
					return stranger(r)
				})
				w.write("t", 3, 2, nil)
				time.Sleep(2 * time.Minute)
				if n := len(w.db.Pending()); n != 6 || len(w.far.all(every)) == 0 {
					t.Fatalf("%d of 6 events are pending after %d requests", n, len(w.far.all(every)))
				}
				back.Store(true)
				w.drained(5 * time.Minute)
				stop()
				for _, d := range w.db.Delivered() {
					if d.Attempts > 0 {
						t.Errorf("%d attempts were counted", d.Attempts)
					}
				}
				if n := len(w.far.all(func(r *request) bool { return r.status == http.StatusNoContent })); n != 6 {
					t.Errorf("the receiver got %d of 6 events", n)
				}
			})
		})
	}
}

func TestReceipt_NeedsASecret(t *testing.T) {
	t.Parallel()
	cfg, err := Parse("https://app.example.com?receipt=true", nil)
	if err == nil {
		_, err = New(cfg)
	}
	if err == nil || !strings.Contains(err.Error(), "receipt: needs secret") {
		t.Errorf("error %v", err)
	}
}
