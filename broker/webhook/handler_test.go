package webhook

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

func TestNeverRetry_MakesADeadLetterUnlessTheRouteBlocks(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		header, onFailure string
		rejects           []int
		dead, pending     int
	}{
		"a handler's refusal":            {header: "never", dead: 1},
		"with 413 among the rejections":  {header: "never", rejects: []int{413}, dead: 1},
		"on a route that blocks":         {header: "never", onFailure: relay.OnFailureBlock, pending: 2},
		"a plain 413":                    {pending: 2},
		"a plain 413, with dead letters": {onFailure: relay.OnFailureDeadLetter, dead: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cfg := Config{URL: "https://app.example.com", Secret: newSecret + " " + oldSecret, Receipt: true, RejectStatuses: c.rejects}
				w, stop := start(t, cfg, relay.Route{OnFailure: c.onFailure}, func(r *request) int {
					if string(r.body) != "t-0 0" {
						return giveReceipt(r, oldSecret, http.StatusNoContent)
					}
					r.replies.Set(webhooksig.HeaderRetry, c.header)
					return giveReceipt(r, oldSecret, http.StatusRequestEntityTooLarge)
				})
				w.write("t", 1, 2, nil)
				time.Sleep(time.Minute)
				stop()
				dead, pending, requests := len(w.db.Dead()), len(w.db.Pending()), len(w.far.all(every))
				if dead != c.dead || pending != c.pending || requests != 1+c.dead {
					t.Errorf("%d dead and %d pending after %d requests", dead, pending, requests)
				}
			})
		})
	}
}

func TestStop_StartsNoRequestThatWaitsForItsTurn(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]Config{"a slot": {}, "the rate": {Rate: 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cfg.URL = "https://app.example.com/{destination}"
				w, stop := start(t, cfg, relay.Route{}, func(r *request) int {
					r.takes = 2 * time.Second
					return http.StatusNoContent
				})
				for _, topic := range []string{"a", "b", "c"} {
					w.write(topic, 200, 1, nil)
				}
				time.Sleep(7*time.Second + 123*time.Millisecond)
				stopped := time.Now()
				stop()
				if late := w.far.all(func(r *request) bool { return r.at.After(stopped) }); len(late) > 0 {
					t.Errorf("%d requests started after the stop", len(late))
				}
				if sent := len(w.far.all(every)); sent == 0 || len(w.db.Delivered()) != sent {
					t.Errorf("%d of %d requests were recorded", len(w.db.Delivered()), sent)
				}
			})
		})
	}
}
