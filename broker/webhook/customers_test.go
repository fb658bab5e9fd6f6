package webhook

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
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

var (
	forCustomers = Config{URL: hook, EventURLs: true, Customers: true}
	threeDays    = relay.Route{
		Destination: "{header.endpoint}", OnFailure: relay.OnFailureDeadLetter,
		Retry: relay.Retry{First: 5 * time.Minute, Longest: 6 * time.Hour}, ExpireAfter: 72 * time.Hour,
	}
)

// writeTo commits events with a key each for a customer's own host. Their payloads begin with its name.
func (w *world) writeTo(customer string, events int) {
	rows := make([]relay.Row, events)
	for i := range rows {
		key := fmt.Sprint(customer, "/", time.Now().Unix(), "/", i)
		rows[i] = relay.Row{
			Key: relay.Key{Topic: "webhooks", Key: key}, Payload: []byte(key), Headers: map[string]string{"endpoint": "https://" + customer + ".example/#1"},
		}
	}
	w.db.Insert(rows...)
}

func customerOf(key string) string {
	name, _, _ := strings.Cut(key, "/")
	return name
}

func TestCustomers_GetAnEventOnlyOnTheSchedule(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		t.Run(claim, func(t *testing.T) { checkSchedule(t, claim, 20*time.Minute, 3) })
	}
}

func TestCustomers_GetAnEventOnlyOnTheScheduleForThreeDays(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	checkSchedule(t, relay.ClaimLanes, threeDays.ExpireAfter, 17)
}

// checkSchedule lets customers fail in every way until their events expire. The first relay has
// delivered, and a second one joins that never does.
func checkSchedule(t *testing.T, claim string, expireAfter time.Duration, leastRequests int) {
	t.Helper()
	customers := map[string]struct {
		status            int
		retryAfter, cause string
	}{
		"silent": {0, "", "publish_timeout"}, "closed": {-1, "", "refused"}, "cuts": {-2, "", "EOF"},
		"moved": {301, "", "301"}, "denies": {401, "", "401"}, "small": {413, "", "413"}, "limits": {429, "1", "429"},
		"broken": {500, "", "500"}, "busy": {503, "", "503"}, "healthy": {status: 200},
	}
	synctest.Test(t, func(t *testing.T) {
		route := threeDays
		route.ExpireAfter = expireAfter
		configure := func(d *relay.Database) {
			d.Claim, d.PollInterval, d.SweepInterval = claim, 5*time.Second, 5*time.Second
		}
		w, stop := start(t, forCustomers, route, func(r *request) int {
			c := customers[customerOf(string(r.body))]
			r.replies.Set("Retry-After", c.retryAfter)
			return c.status
		}, configure)
		for name := range customers {
			w.writeTo(name, 3)
		}
		time.Sleep(2 * time.Minute)
		second, _ := w.join(forCustomers, route, func(c *relay.Config) { configure(&c.Databases[0]) })
		time.Sleep(8 * time.Minute)
		testutil.Must(t, second.Ready())
		stop()
		time.Sleep(expireAfter - 8*time.Minute)
		if n := len(w.db.Dead()); n != 3*(len(customers)-1) {
			t.Errorf("%d dead letters", n)
		}
		for _, dead := range w.db.Dead() {
			c := customers[customerOf(dead.Key.Key)]
			got := w.far.all(func(r *request) bool { return r.status != -1 && string(r.body) == dead.Key.Key })
			tooFew := c.status != -1 && len(got) < leastRequests
			if tooFew || dead.Attempts != len(got) || !strings.Contains(dead.Cause, c.cause) {
				t.Errorf("%s: %d requests, %d attempts, %s", dead.Key.Key, len(got), dead.Attempts, dead.Cause)
			}
			for i, wait := 1, route.Retry.First; i < len(got); i, wait = i+1, min(2*wait, route.Retry.Longest*9/10) {
				if gap := got[i].at.Sub(got[i-1].at); gap < wait {
					t.Fatalf("%s: retry %d came after %v", dead.Key.Key, i, gap)
				}
			}
		}
	})
}

func TestHosts_KeepConnectionsForSteadyTrafficButNotForABurst(t *testing.T) {
	t.Parallel()
	for count, want := range map[int]int{idleConnections: 0, 10 * idleConnections: 10 * idleConnections} {
		hs, closed := hosts{concurrency: 1, byName: map[string]*host{}}, 0
		for i := range 2 * count {
			turn := hs.ask(fmt.Sprint(i%count), "url")
			if turn.rare && i >= count {
				closed++
			}
			turn.leave(unsent)
		}
		if closed != want {
			t.Errorf("%d hosts: the second round closes %d connections, want %d", count, closed, want)
		}
	}
}

func TestFiles_AreNotReadForEachEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var files recentAccess
		reads := 0
		for range 1000 {
			_, err := files.get(func() (*access, error) {
				reads++
				return &access{}, nil
			})
			testutil.Must(t, err)
			time.Sleep(accessPeriod / 100)
		}
		if reads != 10*readsPerPeriod {
			t.Errorf("%d reads in ten periods", reads)
		}
	})
}
