package modeltest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// After a batch has failed as a whole, each of its events needs a call of its own. Their rows are
// unmarked, so the claims that are meant for first tries take them too.
func TestReceiver_RetriesOfAFailedBatchLeaveTimeForFirstTries(t *testing.T) {
	t.Parallel()
	carryOn := relay.OnErrorContinue
	t.Run("poison events", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, plot{
			Seed: 9600000889, Competing: carryOn, Latency: 100 * time.Millisecond, Keys: 500, Poison: 243, PoisonAnswer: unmarked,
		}.run)
	})
	t.Run("an overload", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		synctest.Test(t, plot{
			Seed: 9800001499, Competing: carryOn, Keys: 500, Keyless: true, SlowShare: 0.005, Slow: 2 * time.Second,
			Flap: 2 * time.Second, Capacity: 10, DownAnswer: unmarked,
		}.run)
	})
}

// Such an outage ends before the relay can tell it from a batch of poison events.
func TestReceiver_AShortOutageOfBatchesReordersNoKey(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{150 * time.Millisecond, 400 * time.Millisecond, time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := plot{Competing: relay.OnErrorContinue, Latency: 100 * time.Millisecond, Keys: 300, Outage: outage, DownAnswer: unmarked}.start(t)
				s.breakReceiver()
				time.Sleep(time.Until(s.downtimes[0].from) - time.Second)
				s.write(s.next(backlog))
				time.Sleep(time.Until(s.downtimes[0].to))
				if s.finish(); s.downtimes[0].requests == 0 {
					t.Error("the outage has met no batch")
				}
				s.none("order", "were overtaken", func(e *ticket) bool { return e.overtaken })
			})
		})
	}
}
