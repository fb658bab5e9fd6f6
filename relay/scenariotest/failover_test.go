package scenariotest

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestFailover_DeliveryResumesWithinThreeSeconds(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for mode, change := range map[string]func(*relay.Config){
		"shared lanes": func(*relay.Config) {},
		"one active":   func(c *relay.Config) { c.Active = 1 },
		"long lease":   func(c *relay.Config) { c.Lease = 2 * time.Minute },
		"tailing":      func(c *relay.Config) { c.Databases[0].Read = relay.ReadTail },
		"competing":    func(c *relay.Config) { c.Databases[0].Claim = relay.ClaimCompeting },
	} {
		for _, relays := range []int{1, 5} {
			t.Run(fmt.Sprint(mode, ", relays: ", relays), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var down atomic.Bool
					w := newWorld(t, memory.ServerConfig{})
					w.db = memory.New(memory.Config{Sessions: true, Hook: func(context.Context, string, bool) error {
						if down.Load() {
							return errDown
						}
						return nil
					}})
					for range relays {
						w.node(nil, change)
					}
					cfg := relay.Config{Lease: 10 * time.Second, Databases: make([]relay.Database, 1)}
					change(&cfg)
					time.Sleep(2 * cfg.Lease) // the relays share out the lanes over several renewals
					for i, outage := range []time.Duration{0, 4 * time.Second, 8 * time.Second, 31 * time.Second} {
						standby := w.db.Backup()
						time.Sleep(3 * time.Second) // the standby misses the last renewals
						down.Store(true)
						time.Sleep(outage)
						w.db.Restore(standby, fmt.Sprint("timeline ", i))
						down.Store(false)
						w.write("orders", keys(50), 1)
						w.until(3*time.Second, fmt.Sprint("all events after an outage of ", outage), func() bool { return len(w.db.Pending()) == 0 })
					}
					if got := len(w.broker.Log()); got < 200 {
						t.Errorf("%d of 200 events arrived", got)
					}
				})
			})
		}
	}
}

func TestFailover_ARelayJoinsAServerThatLacksItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := attendedWorld(t)
		empty := w.db.Backup()
		w.node(nil)
		time.Sleep(4100 * time.Millisecond)
		w.db.Restore(empty, "restored")
		w.write("orders", keys(50), 2)
		w.drained(3 * time.Second)
		w.check(keys(50), 2)
	})
}

// remoteStore says that its connections can go silent.
type remoteStore struct{ *memory.Store }

func (s remoteStore) Open(ctx context.Context) (storeapi.Server, error) {
	server, err := s.Store.Open(ctx)
	server.Remote = true
	return server, err
}

// remoteWorld runs a relay whose calls of the store take as long as delay says. The returned
// function stops the relay and returns its log.
func remoteWorld(t *testing.T, claim string, delay func(method string) time.Duration) (w *world, stop func() string) {
	w = newWorld(t, memory.ServerConfig{})
	w.db = memory.New(memory.Config{Hook: func(ctx context.Context, method string, done bool) error {
		if !done {
			select {
			case <-time.After(delay(method)):
			case <-ctx.Done():
			}
		}
		return nil
	}})
	var log bytes.Buffer
	end := w.start(w.relay(func(c *relay.Config) {
		c.Databases[0].Store, c.Databases[0].Claim = remoteStore{w.db.Connect()}, claim
		c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	}))
	time.Sleep(5 * time.Second)
	return w, func() string { end(); return log.String() }
}

var databaseCalls = []struct{ claim, method string }{
	{relay.ClaimLanes, "Fetch"}, {relay.ClaimLanes, "Settle"}, {relay.ClaimCompeting, "Fetch"},
}

func TestSilence_OneConnectionIsGivenUpWithinALease(t *testing.T) {
	t.Parallel()
	for _, c := range databaseCalls {
		synctest.Test(t, func(t *testing.T) {
			var silent atomic.Bool
			w, stop := remoteWorld(t, c.claim, func(method string) time.Duration {
				if method == c.method && silent.Swap(false) {
					return time.Hour
				}
				return 0
			})
			silent.Store(true)
			time.Sleep(time.Millisecond)
			w.write("orders", keys(3), 2)
			w.drained(10 * time.Second)
			w.check(keys(3), 2)
			if log := stop(); !strings.Contains(log, "dropped a connection silently") {
				t.Errorf("%v: the log has no hint:\n%s", c, log)
			}
		})
	}
}

func TestSilence_ASlowStatementGetsItsFullTime(t *testing.T) {
	t.Parallel()
	for _, slow := range []string{"Fetch", "Settle"} {
		synctest.Test(t, func(t *testing.T) {
			w, stop := remoteWorld(t, relay.ClaimLanes, func(method string) time.Duration {
				if method == slow {
					return 20 * time.Second
				}
				return 0
			})
			for range 10 {
				w.put("orders", "k", "slow")
				w.drained(time.Minute)
			}
			if log := stop(); strings.Count(log, "no answer in time") != 1 || strings.Contains(log, "unreachable") {
				t.Errorf("%s: want one timeout, and no silent connection:\n%s", slow, log)
			}
		})
	}
}

func TestSilence_EachOutageOfTheNetworkIsNamedAndOutlived(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		w, stop := remoteWorld(t, relay.ClaimLanes, func(string) time.Duration { return time.Duration(delay.Load()) })
		for range 3 {
			delay.Store(int64(time.Hour))
			time.Sleep(3 * time.Second)
			delay.Store(0) // the calls in flight stay silent
			w.put("orders", "k", "waits")
			w.drained(7 * time.Second)
			time.Sleep(5 * time.Second)
		}
		if log := stop(); strings.Count(log, "unreachable: connection silent") < 3 || strings.Contains(log, "slow") || !strings.Contains(log, "check the network") {
			t.Errorf("want three silent connections, with a hint:\n%s", log)
		}
	})
}
