package webhook

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestCustomers_HealthyOnesPassABacklogForDeadOnes(t *testing.T) {
	tier.Full(t)
	for _, c := range []struct {
		dead, status int
		worked       bool
	}{{100, 0, false}, {1000, 0, false}, {1000, -3, false}, {100, -1, false}, {400, 0, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fails := time.Now().Add(5 * time.Second)
				w, _ := start(t, forCustomers, threeDays, func(r *request) int {
					if strings.Contains(r.url, "dead") && !r.at.Before(fails) {
						return c.status
					}
					return 200
				})
				writeBacklog := func(events int) {
					for n := range c.dead {
						w.writeTo(fmt.Sprint("dead", n), events/c.dead)
					}
				}
				if c.worked {
					writeBacklog(10_000)
				}
				time.Sleep(time.Until(fails))
				writeBacklog(20_000)
				for n := 0; time.Since(fails) < 20*time.Second; n++ {
					before := len(w.far.all(accepted))
					w.writeTo(fmt.Sprint("healthy", n), 1)
					w.until(5*time.Second, fmt.Sprint("the healthy event after ", time.Since(fails)), func() bool { return len(w.far.all(accepted)) > before })
					time.Sleep(time.Second)
				}
			})
		})
	}
}
