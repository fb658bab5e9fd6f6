package webhook

import (
	"net/http"
	"strconv"
	"testing"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestGuess_UsesAttemptsOnlyWhileItsTypePassesAtItsURL(t *testing.T) {
	t.Parallel()
	const url = "https://app.example.com/a"
	for name, c := range map[string]struct {
		retry, otherType, otherURL string
		othersFail, rejected       bool
	}{
		"its own error":       {retry: webhooksig.RetryGuess, otherType: "mail", otherURL: url, rejected: true},
		"an outage of all":    {retry: webhooksig.RetryGuess, otherType: "mail", otherURL: url, othersFail: true},
		"another type passes": {retry: webhooksig.RetryGuess, otherType: "order", otherURL: url},
		"another URL works":   {retry: webhooksig.RetryGuess, otherType: "mail", otherURL: "https://app.example.com/b"},
		"a certain outage":    {otherType: "mail", otherURL: url},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, err := New(Config{URL: "https://app.example.com"})
			testutil.Must(t, err)
			var fails bool
			b.connections.transport = &receivers{answer: func(r *request) int {
				if !fails {
					return http.StatusNoContent
				}
				r.replies.Set(webhooksig.HeaderRetry, c.retry)
				return http.StatusServiceUnavailable
			}}
			for round := range 30 {
				fails = true
				err := b.Publish(t.Context(), []relay.Event{{Identity: "bad", Topic: "shop", Type: "mail", Destination: url}})[0]
				if want := c.rejected && round >= 4; round != 3 && (relay.IsRejected(err) != want || relay.IsUnavailable(err) == want) {
					t.Fatalf("round %d: %v, rejected: %t", round, err, relay.IsRejected(err))
				}
				fails = c.othersFail
				err = b.Publish(t.Context(), []relay.Event{{Identity: strconv.Itoa(round), Topic: "shop", Type: c.otherType, Destination: c.otherURL}})[0]
				if relay.IsUnavailable(err) != c.othersFail {
					t.Fatalf("round %d: the other event got %v", round, err)
				}
			}
		})
	}
}
