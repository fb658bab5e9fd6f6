package modeltest

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestReceiver_SeveralBatchesOfPoisonEvents(t *testing.T) {
	t.Parallel()
	stop, carryOn, slowly := relay.OnErrorStop, relay.OnErrorContinue, 100*time.Millisecond
	for name, c := range map[string]struct {
		plot
		inCI bool
	}{
		"an outage meets the first event of each healthy key": {plot{
			Seed: 9400001365, Competing: stop, Concurrency: 8, Keys: 50, Poison: 247, PoisonAnswer: unmarked, Outage: 3 * time.Second, DownAnswer: status500,
		}, true},
		"they shrink the window": {plot{
			Seed: 9400000049, Competing: carryOn, Concurrency: 32, Latency: slowly, Poison: 255, PoisonAnswer: unmarked,
		}, true},
		"they look like a crash of their batch": {plot{
			Seed: 9500001561, Competing: carryOn, Latency: slowly, Keys: 500, KeyShare: 0.18, KeyAnswer: status500, Poison: 193, PoisonAnswer: status500,
		}, true},
		"they must become dead letters after an outage": {plot{
			Seed: 274568966927157, Competing: stop, Concurrency: 32, Keys: 50, Poison: 312, PoisonAnswer: status500, Outage: 3 * time.Second, DownAnswer: unmarked,
		}, false},
		"another event crashes the receiver": {plot{
			Seed: 9600000209, Competing: stop, Concurrency: 8, Keys: 50, Poison: 173, PoisonAnswer: unmarked, Crashers: 1, Restart: time.Second,
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if !c.inCI {
				tier.Full(t)
			}
			t.Parallel()
			synctest.Test(t, c.run)
		})
	}
}

// All keys have failed or wait behind a row that has, so a search that defers rows has no probe left.
func TestReceiver_ProbesGoOnWhileNearlyAllEventsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 9400001340, Competing: relay.OnErrorStop, Keys: 50, RandomShare: 0.99, RandomAnswer: status500,
		Crashers: 2, Restart: 3 * time.Second, Flap: 300 * time.Millisecond, DownAnswer: status503,
	}.run)
}

func TestReceiver_AnOutageHoldsNoRowAndReordersNoKey(t *testing.T) {
	t.Parallel()
	for _, onError := range []string{relay.OnErrorStop, relay.OnErrorContinue} {
		t.Run(onError, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := plot{Competing: onError, Concurrency: 8, Keys: 300, Outage: 30 * time.Second, DownAnswer: status500}.start(t)
				s.breakReceiver()
				time.Sleep(time.Until(s.downtimes[0].from))
				s.write(s.next(1000))
				for time.Until(s.downtimes[0].to) > 0 {
					if held := s.db.Held(); len(held) > 0 {
						t.Errorf("%d rows are held", len(held))
						break
					}
					time.Sleep(time.Second)
				}
				s.finish()
				s.none("order", "were overtaken", func(e *ticket) bool { return e.overtaken })
			})
		})
	}
}

// A lookahead has 4,096 rows. The deferrals must bring it to the healthy events.
func TestReceiver_TheSearchPassesTenLookaheads(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const bad, batch = 10 * 4096, 1000
		s := plot{Competing: relay.OnErrorContinue, Concurrency: 8, Batch: batch}.start(t)
		s.breakReceiver()
		good := tickets("good-", 1, "")
		s.write(slices.Concat(tickets("bad-", bad, status500), good))
		search := bad / batch * 5 / 4 * longestPause // four rounds in five reach a new batch
		for len(s.db.Delivered()) == 0 && time.Since(good[0].written) < search {
			time.Sleep(time.Minute)
		}
		if s.stop(); good[0].accepted.IsZero() {
			t.Errorf("wait: the healthy event was not found in %v", search)
		}
	})
}
