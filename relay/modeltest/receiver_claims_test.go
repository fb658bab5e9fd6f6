package modeltest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
)

// tickets returns one event for each of n keys.
func tickets(prefix string, n int, fails answer) (events []*ticket) {
	for i := range n {
		events = append(events, &ticket{key: fmt.Sprint(prefix, i), fails: fails})
	}
	return events
}

// Competing claims hold no key, so the later events of failing keys look like any new event.
func TestReceiver_HealthyKeysGoBeforeNewEventsOfFailingKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := plot{Competing: relay.OnErrorStop}.start(t)
		s.breakReceiver()
		s.write(tickets("bad-", 10, status503))
		s.traffic(20 * time.Second)
		bad, good := tickets("bad-", 10, status503), &ticket{key: "good"}
		s.write(append(bad, good))
		time.Sleep(5 * time.Second)
		s.finish()
		s.none("wait", "of failing keys went before a healthy one", func(e *ticket) bool {
			return e.index >= bad[0].index && e.tried.Before(good.tried)
		})
	})
}
