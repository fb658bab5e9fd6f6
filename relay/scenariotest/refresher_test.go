package scenariotest

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var errDenied = errclass.Trouble(errors.New("permission denied"), "database: missing right")

func TestRefresher_ReadsTheCatalogAgainAfterARefusal(t *testing.T) {
	t.Parallel()
	for method, refusal := range map[string]error{
		"Fetch":   errDenied,
		"Settle":  errclass.Trouble(errors.New("out of range"), "database: statement refused"),
		"Compete": errclass.Misconfigured(errors.New("no such column")),
	} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				var outdated atomic.Bool
				n := w.node(func(c fault.Call) fault.Fault {
					switch {
					case c.Method == "Open" && c.Number == 2, c.Method == method && outdated.Load():
						return fault.Fault{Err: refusal}
					case c.Method == "Open":
						outdated.Store(false)
					}
					return fault.Fault{}
				}, func(c *relay.Config) {
					if method == "Compete" {
						c.Databases[0].Claim = relay.ClaimCompeting
					}
				})
				time.Sleep(time.Second)
				lease := n.status().Instance
				outdated.Store(true)
				w.write("orders", []string{"a", "b"}, 10)
				w.drained(5 * time.Second)
				w.check([]string{"a", "b"}, 10)
				if d := n.status(); d.Error != "" || d.Instance != lease {
					t.Errorf("error %q, lease %s, was %s", d.Error, d.Instance, lease)
				}
			})
		})
	}
}

func TestRefresher_ALastingRefusalStopsNoOtherWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var opens atomic.Int64
		w.node(func(c fault.Call) fault.Fault {
			if c.Method == "Keep" || c.Method == "Open" && opens.Add(1) > 1 {
				return fault.Fault{Err: errclass.Misconfigured(errDenied)}
			}
			return fault.Fault{}
		})
		time.Sleep(5 * time.Minute)
		w.write("orders", []string{"a"}, 10)
		w.drained(time.Second)
		w.check([]string{"a"}, 10)
		if n := opens.Load(); n < 20 || n > 30 {
			t.Errorf("%d calls of Open in five minutes, want about one in 15 s", n)
		}
	})
}
