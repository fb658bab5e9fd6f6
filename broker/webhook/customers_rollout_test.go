package webhook

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay"
)

// serve writes an event for each customer every second.
func (w *world) serve(seconds int, customers []string, eachSecond func()) {
	for range seconds {
		for _, customer := range customers {
			w.writeTo(customer, 1)
		}
		time.Sleep(time.Second)
		eachSecond()
	}
}

func TestCustomers_ARelayThatAllRefuseStaysOnTrial(t *testing.T) {
	t.Parallel()
	for _, customers := range [][]string{{"a"}, strings.Fields("a b c d e f")} {
		t.Run(fmt.Sprint(len(customers)), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := start(t, forCustomers, threeDays, func(*request) int { return 200 })
				w.serve(15, customers, func() {})
				refusing := &world{t: t, db: w.db, far: &receivers{answer: func(*request) int { return 401 }}}
				bad, stop := refusing.join(forCustomers, threeDays)
				w.serve(90, customers, func() {
					if bad.Ready() == nil {
						t.Fatal("the relay is ready")
					}
				})
				stop()
				w.drained(time.Minute)
				for _, d := range w.db.Delivered() {
					if d.Attempts > 0 {
						t.Errorf("%s has used an attempt", d.Payload)
					}
				}
			})
		})
	}
}

func TestCustomers_DeadOnesStopNoRollout(t *testing.T) {
	t.Parallel()
	for _, customers := range []string{"dead", "dead healthy", "dead1 dead2 dead3 dead4 dead5"} {
		t.Run(customers, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := start(t, forCustomers, threeDays, func(r *request) int {
					if strings.Contains(r.url, "dead") {
						return 401
					}
					return 200
				})
				w.serve(15, []string{"healthy"}, func() {})
				next, _ := w.join(forCustomers, threeDays)
				w.serve(40, strings.Fields(customers), func() {})
				w.serve(40, strings.Fields(customers), func() {
					if err := next.Ready(); err != nil {
						t.Fatal(err)
					}
				})
			})
		})
	}
}

func TestCustomers_ALockedRowIsNotExcused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, stop := start(t, forCustomers, threeDays, func(r *request) int {
			if strings.Contains(r.url, "dead") {
				return 503
			}
			return 200
		})
		w.writeTo("dead", 1)
		time.Sleep(time.Minute)
		stop()
		w.writeTo("healthy", 1)
		locks := &lockstore.Locks{}
		locks.Lock(time.Minute, slices.DeleteFunc(w.db.Pending(), func(r relay.Row) bool { return r.Attempts > 0 })...)
		r, _ := w.join(forCustomers, threeDays, func(c *relay.Config) { c.Databases[0].Store = locks.On(w.db.Connect()) })
		for _, want := range []struct{ least, most float64 }{{30, 40}, {0, 0}} {
			time.Sleep(40 * time.Second)
			if got := r.Status(t.Context()).Databases[0].Report.Topics[0]; !got.Customers || got.HeldUpSeconds < want.least || got.HeldUpSeconds > want.most {
				t.Errorf("%+v, want it held up for %v s", got, want)
			}
		}
	})
}

func TestCustomers_ABacklogIsExcusedOnlyIfItsCustomerCausesIt(t *testing.T) {
	t.Parallel()
	for cause, excused := range map[string]bool{"the rate limit": false, "a slow customer": true, "a dead customer": true} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, stop := start(t, forCustomers, threeDays, func(r *request) int {
					switch cause {
					case "a dead customer":
						return 503
					case "a slow customer":
						r.takes = 3 * time.Second
					}
					return 200
				})
				stop()
				w.writeTo("a", 2000)
				r, stop := w.join(forCustomers, threeDays, func(c *relay.Config) {
					if !excused {
						c.MaxRate = 2
					}
				})
				time.Sleep(time.Minute)
				got := r.Status(t.Context()).Databases[0].Report.Topics[0]
				if excused && got.HeldUpSeconds > 0 || !excused && got.HeldUpSeconds < 50 {
					t.Errorf("%+v", got)
				}
				stop()
			})
		})
	}
}

func TestCustomers_AnEventDoesNotExpireBehindAnotherCustomers(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			expiring := threeDays
			expiring.ExpireAfter, expiring.Retry = 10*time.Minute, relay.Route{}.Retry
			w, stop := start(t, forCustomers, expiring, func(r *request) int {
				if strings.Contains(r.url, "dead") {
					return 503
				}
				return 200
			})
			stop()
			for customer := range strings.FieldsSeq("dead healthy dead dead healthy") {
				endpoint := map[string]string{"endpoint": "https://" + customer + ".example/#1"}
				w.db.Insert(relay.Row{Key: relay.Key{Topic: "webhooks", Key: "order-1"}, Payload: []byte(customer), Headers: endpoint})
			}
			r, stop := w.join(forCustomers, expiring)
			time.Sleep(5 * time.Minute)
			if got := r.Status(t.Context()).Databases[0].Report.Topics[0]; got.HeldUpSeconds < 200 {
				t.Errorf("the wait does not count as late: %+v", got)
			}
			if restart {
				stop()
				time.Sleep(time.Hour)
				_, stop = w.join(forCustomers, expiring)
			}
			w.drained(6 * time.Minute)
			stop()
			if delivered, dead := len(w.db.Delivered()), len(w.db.Dead()); delivered != 2 || dead != 3 {
				t.Errorf("%d events were delivered, and %d are dead letters", delivered, dead)
			}
		})
	}
}
