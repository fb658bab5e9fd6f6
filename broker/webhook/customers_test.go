package webhook

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestRejection_IsExplained(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		destination string
		quote       bool
		want        string
	}{
		{"t", false, "an answer"},
		{"https://tenant.example/events", false, "quote_responses"},
		{"https://tenant.example/events", true, "an answer"},
	} {
		for _, status := range []int{400, 422} {
			b, err := New(Config{URL: hook, QuoteResponses: c.quote})
			testutil.Must(t, err)
			b.connections.transport = &receivers{answer: func(*request) int { return status }}
			err = b.Publish(t.Context(), []relay.Event{{Identity: "1", Topic: "t", Destination: c.destination}})[0]
			text := err.Error() + relay.HintOf(err)
			if !relay.IsRejected(err) || !strings.Contains(text, c.want) || strings.Contains(text, "an answer") != (c.want == "an answer") {
				t.Errorf("%d from %+v: %s", status, c, text)
			}
		}
	}
}

func TestGone_CanMakeDeadLetters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{URL: hook, EventURLs: true, DeadLetterGone: true}
		w, _ := start(t, cfg, relay.Route{Destination: "{header.endpoint}"}, func(r *request) int {
			if strings.Contains(r.url, "left") {
				return 410
			}
			return 200
		})
		w.write("a", 4, 5, map[string]string{"endpoint": "https://shared.example/left"})
		w.write("b", 4, 5, map[string]string{"endpoint": "https://shared.example/stays"})
		w.drained(time.Minute)
		if dead, delivered := len(w.db.Dead()), len(w.db.Delivered()); dead != 20 || delivered != 20 {
			t.Errorf("%d dead letters and %d deliveries, want 20 of each", dead, delivered)
		}
	})
}
