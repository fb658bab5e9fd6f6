package scenariotest

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestUnheard_DestinationsShareOneBudgetOfProbes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int64
		var subscribed atomic.Bool
		w, devices := newWorld(t, memory.ServerConfig{
			Destination: func(e relay.Event) string { return e.Destination },
			Verdict: func(relay.Event) error {
				if subscribed.Load() {
					return nil
				}
				probes.Add(1)
				return &brokerapi.UnheardError{Err: relay.Unavailable(errors.New("no session is subscribed"))}
			},
		}), keys(1000)
		w.writeType("ring", devices, 0)
		w.node(nil, func(c *relay.Config) { c.Routes = []relay.Route{{Destination: "{key}"}} })
		time.Sleep(15 * time.Second)
		if n := probes.Load(); n > 2*1000+15*100 { // a first try and a prompt probe for each
			t.Errorf("%d requests in 15 s", n)
		}
		subscribed.Store(true)
		w.drained(time.Minute)
		w.check(devices, 1)
	})
}
