package webhook

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

const perDestination = "https://hooks.example.com/{destination}"

func after(d time.Duration) func(*request) int {
	return func(r *request) int {
		r.takes = d
		return 200
	}
}

// rate returns the accepted requests a second, from the first of them to the last answer.
func (w *world) rate() float64 {
	all := w.far.all(accepted)
	last := all[len(all)-1]
	return float64(len(all)) / last.at.Add(last.takes).Sub(all[0].at).Seconds()
}

func TestConcurrency_OneURLUsesIt(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{100, 6000} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, stop := start(t, Config{URL: hook}, relay.Route{}, after(50*time.Millisecond))
				w.write("orders", keys, 6000/keys, nil)
				w.drained(time.Minute)
				stop()
				w.whole(6000)
				if allowed := 32 / 0.05; w.rate() < 0.9*allowed || w.far.peak != 32 {
					t.Errorf("%.0f of %.0f events a second, %d requests at once", w.rate(), allowed, w.far.peak)
				}
			})
		})
	}
}

func TestTimeout_DoesNotRunWhileARequestWaitsForASlot(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		for _, destination := range []string{"{key}", "{topic}"} {
			for _, takes := range []time.Duration{800 * time.Millisecond, 4900 * time.Millisecond} {
				t.Run(fmt.Sprint(claim, destination, takes), func(t *testing.T) {
					t.Parallel()
					synctest.Test(t, func(t *testing.T) {
						w, stop := start(t, Config{URL: perDestination}, relay.Route{Destination: destination}, after(takes), func(d *relay.Database) {
							d.Claim, d.OnError = claim, relay.OnErrorContinue
						})
						w.write("orders", 300, 1, nil)
						w.drained(300 / 32 * 4 * takes)
						stop()
						w.whole(300)
						if log := w.log.String(); strings.Contains(log, "unavailable") || w.far.peak > 32 {
							t.Errorf("%d requests at once\n%s", w.far.peak, log)
						}
					})
				})
			}
		}
	}
}

func TestConcurrency_FailuresOnTheSameHostLeaveMostOfIt(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, fail := range map[string]func(*world){
		"URLs hang": func(w *world) {
			for i := range 100 {
				w.write(fmt.Sprint("hangs", i), 2, 1, nil)
			}
		},
		"keys are rejected": func(w *world) { w.write("rejected", 2000, 1, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, stop := start(t, Config{URL: perDestination}, relay.Route{}, func(r *request) int {
					switch r.takes = 50 * time.Millisecond; {
					case strings.HasPrefix(string(r.body), "hangs"):
						return 0
					case strings.HasPrefix(string(r.body), "rejected"):
						return 400
					}
					return 200
				})
				fail(w)
				time.Sleep(30 * time.Second)
				w.write("orders", 6000, 1, nil)
				w.until(time.Minute, "the healthy events", func() bool { return len(w.far.all(accepted)) == 6000 })
				stop()
				if allowed := 32 / 0.05; w.rate() < 0.8*allowed || w.far.peak > 32 {
					t.Errorf("%.0f of %.0f events a second, %d requests at once", w.rate(), allowed, w.far.peak)
				}
			})
		})
	}
}

func TestSlots_AURLsWindowFollowsItsAnswers(t *testing.T) {
	t.Parallel()
	s, now := newSlots(8), time.Now()
	for _, step := range []struct {
		how    ending
		window int
	}{{unsent, 4}, {answered, 5}, {failed, 5}, {answered, 6}, {unanswered, 2}, {answered, 3}} {
		now = now.Add(time.Second)
		if s.release(s.request("url", now), step.how, now); s.receivers["url"].window != step.window {
			t.Fatalf("after ending %d the window is %d, want %d", step.how, s.receivers["url"].window, step.window)
		}
	}
}

func TestConcurrency_AnEventThatHangsLeavesRoomForOtherKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := start(t, Config{URL: hook}, relay.Route{}, hangsOrAccepts)
		w.write("first", 8, 1, nil)
		w.write("hangs", 1, 1, nil)
		time.Sleep(6 * time.Second)
		w.write("proof", 1, 1, nil)
		time.Sleep(20 * time.Second)
		for i := range 10 {
			tries := len(w.far.all(every))
			w.until(2*time.Minute, "another try of the event that hangs", func() bool { return len(w.far.all(every)) > tries })
			before := len(w.far.all(accepted))
			if i%2 == 0 { // leave every other try alone, so that the URL counts as hanging
				continue
			}
			w.write(fmt.Sprint("late", i), 1, 1, nil)
			w.until(time.Second, "the healthy event", func() bool { return len(w.far.all(accepted)) > before })
		}
	})
}

func TestConcurrency_NewURLsThatHangLeaveASlotToAQuietOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := start(t, Config{URL: perDestination}, relay.Route{Destination: "{key}"}, hangsOrAccepts)
		w.write("quiet", 1, 1, nil)
		time.Sleep(time.Minute)
		w.write("hangs", 100, 1, nil)
		time.Sleep(time.Second)
		w.write("quiet", 1, 1, nil)
		w.until(time.Second, "the second event", func() bool { return len(w.far.all(accepted)) == 2 })
	})
}

func TestDrain_EndsAlthoughManyURLsHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, db: memory.New(memory.Config{}), far: &receivers{answer: hangsOrAccepts}}
		b, err := New(Config{URL: perDestination})
		testutil.Must(t, err)
		b.connections.transport = w.far
		r, err := relay.New(relay.Config{
			Databases: []relay.Database{{Name: "db", Store: w.db}}, Brokers: map[string]relay.Broker{"default": b}, Routes: []relay.Route{{Destination: "{key}"}},
		})
		testutil.Must(t, err)
		w.write("hangs", 100, 1, nil)
		w.write("healthy", 100, 1, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		if report, err := r.Drain(ctx); err != nil || report.Delivered != 100 || len(report.Left) < 100 {
			t.Errorf("%d delivered, %d reasons for the rest: %v", report.Delivered, len(report.Left), err)
		}
	})
}

func hangsOrAccepts(r *request) int {
	if strings.HasPrefix(string(r.body), "hangs") {
		return 0
	}
	return 200
}

// TestRate: no second has more requests than allowed, and the relay takes a slow
// pace for no fault.
func TestRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, stop := start(t, Config{URL: hook, Rate: 10}, relay.Route{}, func(*request) int { return 200 })
		began := time.Now()
		w.write("orders", 600, 1, nil)
		w.drained(5 * time.Minute)
		took := time.Since(began)
		stop()
		w.whole(600)
		all := w.far.all(every)
		for i := 10; i < len(all); i++ {
			if d := all[i].at.Sub(all[i-10].at); d < time.Second {
				t.Fatalf("11 requests within %v", d)
			}
		}
		if took > 90*time.Second {
			t.Errorf("600 events at 10/s took %v", took)
		}
		if log := w.log.String(); strings.Contains(log, "unavailable") {
			t.Errorf("a pace is taken for an outage:\n%s", log)
		}
	})
}
