package outboxtest

import (
	"net/http"
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
)

func TestDeliver_FailsUnlessEventsAreAccepted(t *testing.T) {
	one := []outbox.Event{{Topic: "t"}}
	for _, c := range []struct {
		events       []outbox.Event
		secret, want string
	}{
		{nil, "", "no event"},
		{one, "", "answered 404"},
		{one, "whsec_!", "base64"},
	} {
		got := failure(func(f testing.TB) {
			f.(*fatal).TB = t
			Deliver(f, c.events, http.NotFoundHandler(), DeliverOptions{Secret: c.secret})
		})
		if !strings.Contains(got, c.want) {
			t.Errorf("failure %q, want %q", got, c.want)
		}
	}
}
