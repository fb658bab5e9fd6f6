package webhook

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

const hook = "https://hooks.example.com/in"

// TestS71_OnlyAnAnswerSettles: whatever was sent, a row leaves the outbox after a 2xx
// and not before.
func TestS71_OnlyAnAnswerSettles(t *testing.T) {
	t.Parallel()
	for name, status := range map[string]int{"nobody there": -1, "sent, and no answer": 0, "sent, and 500": 500} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var up atomic.Bool
				w, stop := start(t, Config{URL: hook}, relay.Route{}, func(*request) int {
					if up.Load() {
						return 200
					}
					return status
				})
				w.write("orders", 20, 5, nil)
				time.Sleep(30 * time.Second)
				if n := len(w.db.Pending()); n != 100 {
					t.Fatalf("%d of 100 events pending before anybody accepted one", n)
				}
				up.Store(true)
				w.drained(time.Minute)
				stop()
				w.whole(100)
			})
		})
	}
}

// TestS75_RefusedCredentialsCostNoAttempts: a minute of wrong credentials, or of a
// receiver that was deployed wrongly.
func TestS75_RefusedCredentialsCostNoAttempts(t *testing.T) {
	t.Parallel()
	for _, status := range []int{401, 403, 404, 407} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				w, stop := start(t, Config{URL: hook}, relay.Route{MaxAttempts: 5, OnFailure: relay.OnFailureDeadLetter}, func(*request) int {
					if time.Since(began) < time.Minute {
						return status
					}
					return 204
				})
				w.write("orders", 100, 10, nil)
				time.Sleep(time.Minute)
				// Pauses double from 0.1 to 15 s, with at most four probes after each.
				if n := len(w.far.all(every)); n > 60 {
					t.Errorf("%d requests in the minute", n)
				}
				w.drained(time.Minute)
				stop()
				w.whole(1000)
			})
		})
	}
}

// TestS93_RetryAfterIsKept: no request to the URL before its time, whoever's event.
func TestS93_RetryAfterIsKept(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"5": 5 * time.Second, "120": 2 * time.Minute, "0": 0,
		"999999999": time.Hour, "99999999999999999999999999": time.Hour, "86400": time.Hour,
		"": 0, "-1": 0, "abc": 0, "1.5": 0, "5s": 0,
		now.Add(5 * time.Second).Format(http.TimeFormat): 5 * time.Second,
		now.Add(-time.Hour).Format(http.TimeFormat):      0,
		now.Add(48 * time.Hour).Format(http.TimeFormat):  time.Hour,
	} {
		if got := retryAfter(http.Header{"Retry-After": {text}}, now); got != want {
			t.Errorf("Retry-After %q: %v, want %v", text, got, want)
		}
	}
	skewed := http.Header{"Retry-After": {now.Add(time.Minute).Format(http.TimeFormat)}, "Date": {now.Add(50 * time.Second).Format(http.TimeFormat)}}
	if got := retryAfter(skewed, now); got != 10*time.Second {
		t.Errorf("by the receiver's clock: %v, want 10s", got)
	}
	for _, status := range []int{429, 503} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { testPatience(t, status) })
		})
	}
}

func testPatience(t *testing.T, status int) {
	var until atomic.Int64
	w, stop := start(t, Config{URL: hook}, relay.Route{}, func(r *request) int {
		if time.Now().UnixNano() < until.Load() {
			r.replies.Set("Retry-After", "40")
			return status
		}
		return 200
	})
	refused := func(r *request) bool { return r.status == status }
	until.Store(time.Now().Add(40 * time.Second).UnixNano())
	w.write("orders", 100, 1, nil)
	time.Sleep(39 * time.Second)
	if n := len(w.far.all(refused)); n != 1 {
		t.Errorf("%d requests for 100 events of a throttled URL, want one probe", n)
	}
	w.drained(30 * time.Second)
	first := w.far.all(refused)[0].at
	if wait := w.far.all(accepted)[0].at.Sub(first); wait < 40*time.Second || wait > 50*time.Second {
		t.Errorf("the next request came after %v, asked were 40s", wait)
	}

	// In full flight, what is on its way is answered; nothing follows.
	until.Store(time.Now().Add(40 * time.Second).UnixNano())
	w.write("more", 1000, 1, nil)
	time.Sleep(30 * time.Second)
	if n := len(w.far.all(refused)) - 1; n < 1 || n > 16 {
		t.Errorf("%d requests to a URL that asked for patience", n)
	}
	w.drained(2 * time.Minute)
	stop()
	w.whole(1100)
}

// TestS94_StatusClasses: what each status does to the event.
func TestS94_StatusClasses(t *testing.T) {
	t.Parallel()
	for status := 100; status <= 599; status++ {
		err := classify(&http.Response{StatusCode: status, Header: http.Header{}}, time.Now(), nil)
		var want string
		switch {
		case status >= 200 && status < 300:
			want = "accepted"
		case status == 413:
			want = "permanent"
		case status < 400, status >= 500, status == 401, status == 402, status == 403, status == 404, status == 405,
			status == 407, status == 408, status == 409, status == 410, status == 417, status == 421, status == 425, status == 426, status == 429:
			want = "unavailable"
		default:
			want = "rejected"
		}
		got := "unknown"
		switch {
		case err == nil:
			got = "accepted"
		case relay.IsPermanent(err):
			got = "permanent"
		case relay.IsUnavailable(err):
			got = "unavailable"
		case relay.IsRejected(err):
			got = "rejected"
		}
		if got != want {
			t.Errorf("%d: %s, want %s", status, got, want)
		}
		if err != nil && !strings.Contains(err.Error(), fmt.Sprint(status)) {
			t.Errorf("%d: not named in %q", status, err)
		}
	}
}

// TestS94_GonePausesTheURL: nothing more is sent to a URL that answered 410, also by
// another relay, until somebody resumes it; it is alarmed, other URLs go on, and then
// its events come in order.
func TestS94_GonePausesTheURL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var back atomic.Bool
		w, stop := start(t, Config{URL: hook + "/{destination}"}, relay.Route{}, func(r *request) int {
			if strings.HasSuffix(r.url, "/gone") && !back.Load() {
				return http.StatusGone
			}
			return 200
		}, func(d *relay.Database) { d.PollInterval, d.SweepInterval = time.Minute, time.Minute }) // hours of looking cost time
		w.write("gone", 10, 10, nil)
		w.write("there", 10, 10, nil)
		time.Sleep(5 * time.Hour)
		if n := len(w.far.all(func(r *request) bool { return r.status == http.StatusGone })); n != 1 {
			t.Errorf("%d requests in hours to a URL that is gone", n)
		}
		if n := len(w.far.all(accepted)); n != 100 {
			t.Errorf("%d events at the other URL, want 100", n)
		}
		if n := len(w.db.Pending()); n != 100 {
			t.Errorf("%d events kept, want 100", n)
		}
		back.Store(true)
		time.Sleep(5 * time.Hour)
		if n := len(w.db.Pending()); n != 100 {
			t.Errorf("%d events kept before somebody resumed it, want 100", n)
		}
		w.db.Resume("destination", "default/gone")
		w.drained(2 * time.Minute)
		stop()
		w.whole(200)
		if log := w.log.String(); !strings.Contains(log, "410 Gone") || !strings.Contains(log, "wants no events any more") {
			t.Errorf("no alarm:\n%s", log)
		}
	})
}

// TestS95_SignedWhenSent: a retry after ten minutes is accepted by a receiver that
// takes no signature older than five, also while the secret changes.
func TestS95_SignedWhenSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "secret")
		keep := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Error(err)
			}
		}
		keep(oldSecret + "\n")
		w, stop := start(t, Config{URL: hook, SecretFile: file}, relay.Route{}, func(r *request) int {
			verify(t, r, oldSecret)
			if time.Now().Unix()%3600 < 600 { // a bubble begins with an hour
				r.replies.Set("Retry-After", "600")
				keep(newSecret + "\n" + oldSecret + "\n")
				return 503
			}
			verify(t, r, newSecret)
			return 200
		})
		w.write("orders", 1, 1, nil)
		w.drained(30 * time.Minute)
		stop()
		w.whole(1)
		all := w.far.all(every)
		first, last := all[0], all[len(all)-1]
		if len(all) != 2 || last.at.Sub(first.at) < 10*time.Minute {
			t.Fatalf("%d requests within %v", len(all), last.at.Sub(first.at))
		}
		if first.header.Get("webhook-id") != last.header.Get("webhook-id") || string(first.body) != string(last.body) {
			t.Error("id or body changed between the tries")
		}
		if first.header.Get("webhook-timestamp") == last.header.Get("webhook-timestamp") {
			t.Error("the retry has the timestamp of the first try")
		}
	})
}

// TestS97_AHangingURLStarvesNobody: a tenant's URL hangs, with 10,000 events; another
// on the same host gets its own at once.
func TestS97_AHangingURLStarvesNobody(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for name, c := range map[string]struct {
		cfg   Config
		route relay.Route
		slow  string
	}{
		"by topic":         {Config{URL: hook + "/{destination}"}, relay.Route{}, hook + "/slow"},
		"by URL in events": {Config{URL: hook, EventURLs: true}, relay.Route{Destination: "{header.endpoint}"}, "https://tenants.example.com/slow"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var hangs atomic.Bool
				w, stop := start(t, c.cfg, c.route, func(r *request) int {
					if hangs.Load() && r.url == c.slow {
						return 0
					}
					return 200
				})
				to := func(topic string) map[string]string {
					return map[string]string{"endpoint": "https://tenants.example.com/" + topic}
				}
				w.write("slow", 500, 1, to("slow")) // so that its calls are large
				w.drained(time.Minute)
				hangs.Store(true)
				w.write("slow", 10_000, 1, to("slow"))
				time.Sleep(time.Second)
				w.write("fine", 50, 1, to("fine"))
				w.until(5*time.Second, "the events of the other tenant", func() bool {
					return len(w.far.all(func(r *request) bool { return accepted(r) && strings.HasSuffix(r.url, "/fine") })) == 50
				})
				stop()
			})
		})
	}
}
