package webhook

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
)

func TestTimeout_SlowReceiversGetEachEventOnce(t *testing.T) {
	t.Parallel()
	for _, destination := range []string{"{key}", "{topic}"} {
		synctest.Test(t, func(t *testing.T) {
			w, stop := start(t, Config{URL: perDestination}, relay.Route{Destination: destination}, after(14*time.Second))
			w.write("orders", 100, 2, nil)
			w.drained(10 * time.Minute)
			w.write("last", 1, 1, nil)
			w.until(time.Second, "the last request", func() bool { return len(w.far.all(every)) > 200 })
			stop()
			w.whole(201)
			if n := len(w.db.Pending()); n > 0 {
				t.Errorf("the stop has left %d events", n)
			}
		})
	}
}

func TestTimeout_AChosenOneHoldsAndIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, stop := start(t, forCustomers, threeDays, after(7*time.Second))
		stop()
		w.join(forCustomers, threeDays, func(c *relay.Config) { c.PublishTimeout = 5 * time.Second })
		w.writeTo("slow", 1)
		time.Sleep(time.Minute)
		if left := w.db.Pending(); len(left) != 1 || !strings.Contains(left[0].LastError, "after 5s (relay.publish_timeout") {
			t.Errorf("left: %+v", left)
		}
	})
}

func TestTimeout_AStopLeavesIdleLanesToOtherRelays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, stop := start(t, forCustomers, threeDays, hangsOrAccepts)
		time.Sleep(time.Second)
		w.writeTo("hangs", 1)
		time.Sleep(time.Second)
		w.join(forCustomers, threeDays)
		time.Sleep(2 * time.Second)
		go stop()
		synctest.Wait()
		for n := range 20 {
			w.writeTo(fmt.Sprint("healthy", n), 1)
		}
		w.until(5*time.Second, "the healthy events", func() bool { return len(w.far.all(accepted)) == 20 })
		time.Sleep(time.Minute)
		if n := len(w.far.all(every)); n != 21 {
			t.Errorf("%d requests for 21 events", n)
		}
	})
}

func TestTimeout_AStopWaitsForACustomerThatHasTimedOutBefore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		takes := time.Hour
		w, stop := start(t, forCustomers, threeDays, func(r *request) int {
			r.takes, takes = takes, 6*time.Second
			return 200
		})
		w.writeTo("slow", 1)
		time.Sleep(time.Second)
		w.join(forCustomers, threeDays)
		time.Sleep(20 * time.Second)
		w.writeTo("slow", 1)
		w.until(time.Minute, "the second event", func() bool { return len(w.far.all(every)) == 2 })
		stop()
		time.Sleep(time.Minute)
		if n := len(w.far.all(every)); n != 2 {
			t.Errorf("%d requests for 2 events", n)
		}
	})
}
