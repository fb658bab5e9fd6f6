package scenariotest

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// Without housekeeping the history fills the disk.
func TestKeep_IsDoneWhateverTheClaim(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			n := w.node(func(fault.Call) fault.Fault { return fault.Fault{} }, func(c *relay.Config) { c.Databases[0].Claim = claim })
			time.Sleep(5 * time.Minute)
			if calls := n.in.Calls("Keep"); calls < 10 || calls > 100 {
				t.Errorf("%s: housekeeping was done %d times in five minutes", claim, calls)
			}
			n.stop()
		})
	}
}

// hindered is a store whose housekeeping has a finding for a while.
type hindered struct {
	relay.Store
	until time.Time
}

func (h hindered) Keep(context.Context) (kept storeapi.Kept, err error) {
	if time.Now().Before(h.until) {
		kept.Findings = []relay.Finding{{Problem: "in the way"}}
	}
	return kept, nil
}

func TestKeep_AFindingIsLoggedOnceAndShownWhileItLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(c *relay.Config) {
			c.Databases[0].Store = hindered{c.Databases[0].Store, time.Now().Add(90 * time.Second)}
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		for _, want := range []string{"in the way", ""} {
			time.Sleep(time.Minute)
			if got := strings.Join(n.status().Housekeeping, ""); got != want {
				t.Errorf("status says %q, want %q", got, want)
			}
		}
		n.stop()
		if strings.Count(log.String(), "in the way") != 1 {
			t.Error(log.String())
		}
	})
}

// laneless is a store whose table of lanes is empty for a while.
type laneless struct {
	hindered
	storeapi.Claimer
}

func (l laneless) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	if time.Now().Before(l.until) {
		return driver.Lanes{}, nil
	}
	return l.hindered.Claim(ctx, f, lanes)
}

func TestKeep_IsDoneByOneRelayWhileNoneCanOwnALane(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			until := time.Now().Add(90 * time.Second)
			change := func(c *relay.Config) {
				db := &c.Databases[0]
				db.Store, db.Claim = laneless{hindered{db.Store, until}, db.Store.(storeapi.Claimer)}, claim
			}
			a, b := w.node(nil, change), w.node(nil, change)
			for _, want := range []string{"in the way", ""} {
				time.Sleep(time.Minute)
				if got := strings.Join(append(a.status().Housekeeping, b.status().Housekeeping...), ""); got != want {
					t.Errorf("%s: the two relays say %q, want %q", claim, got, want)
				}
			}
			w.put("t", "k", "after")
			w.drained(time.Minute)
			a.stop()
			b.stop()
		})
	}
}
