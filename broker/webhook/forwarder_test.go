package webhook

import (
	"net/http"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestForwardersCause_ReplacesTheStatusAndKeepsTheKindOfFailure(t *testing.T) {
	t.Parallel()
	const forwarded = `forward to the task queue, topic "celery": `
	for name, c := range map[string]struct {
		status             int
		cause, destination string
		want               string
		rejected           bool
	}{
		"an outage":    {status: 503, cause: "OperationalError: refused", want: forwarded + "OperationalError: refused"},
		"a refusal":    {status: 500, cause: "ClientError: too long", want: forwarded + "ClientError: too long", rejected: true},
		"an argument":  {status: 503, cause: "cannot send hunter", want: forwarded + "cannot send ***"},
		"no cause":     {status: 503, want: `webhook: answered 503`},
		"another host": {status: 503, cause: "private", destination: "https://other.example.com", want: `webhook: answered 503`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, err := New(Config{URL: "https://app.example.com", RejectStatuses: []int{http.StatusInternalServerError}})
			testutil.Must(t, err)
			b.connections.transport = &receivers{answer: func(r *request) int {
				r.replies.Set(webhooksig.HeaderCause, c.cause)
				return c.status
			}}
			event := relay.Event{Identity: "1", Topic: "celery", Destination: "celery", Payload: []byte(`["hunter"]`)}
			if c.destination != "" {
				event.Destination = c.destination
			}
			err = b.Publish(t.Context(), []relay.Event{event})[0]
			if err == nil || !strings.HasPrefix(err.Error(), c.want) {
				t.Fatalf("got %v, want %s", err, c.want)
			}
			if relay.IsRejected(err) != c.rejected || relay.IsUnavailable(err) == c.rejected {
				t.Errorf("rejected: %v, unavailable: %v", relay.IsRejected(err), relay.IsUnavailable(err))
			}
		})
	}
}
