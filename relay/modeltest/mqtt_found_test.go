package modeltest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// A successor judges a dead relay's last events by an earlier count, which a new outbox does not have yet.
func TestMQTT_ReportsTheDropsOfARelayThatDiesBeforeItsFirstSave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newMQTTWorld(t, 0, slowSaves, false)
		w.overflow()
		first := w.startRelay()
		w.awaitDelivery()
		first.kill()
		time.Sleep(2 * sysInterval)
		w.startRelay()
		w.check()
	})
}

// A relay that stops leaves no sign of a crash, so only its last save can tell of its last events.
func TestMQTT_ReportsTheDropsOfARelayWhoseLastSaveFailsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var failsOnce atomic.Bool
		w := newMQTTWorld(t, 0, trouble{}, false)
		w.db = memory.New(memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Update" && failsOnce.Swap(false) {
				return errors.New("deadlock")
			}
			return nil
		}})
		w.relays = append(w.relays, w.startRelay())
		w.write()
		time.Sleep(time.Minute + time.Second) // between two rounds

		w.overflow()
		w.awaitDelivery()
		failsOnce.Store(true)
		w.restartRelay()
		w.check()
	})
}

// With competing claims, one relay owns all lanes. When another dies, no lane moves.
func TestMQTT_ReportsTheDropsOfACompetitorThatDiesWithoutLanes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newMQTTWorld(t, 0, trouble{}, true)
		asMQTT := w.wrap
		w.wrap = func(b relay.Broker) relay.Broker {
			b.(*logClient).dead.Store(true) // so the owner of the lanes sends nothing
			return asMQTT(b)
		}
		w.startRelay()
		time.Sleep(time.Minute)
		w.wrap = asMQTT
		sender := w.startRelay()
		w.write()
		time.Sleep(time.Minute + time.Second) // between two rounds

		w.overflow()
		w.awaitDelivery()
		sender.kill()
		w.check()
	})
}
