package modeltest

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// tickets returns one event for each of n keys.
func tickets(prefix string, n int, fails answer) (events []*ticket) {
	for i := range n {
		events = append(events, &ticket{key: fmt.Sprint(prefix, i), fails: fails})
	}
	return events
}

// eachSearch plays a case twice: with probes from behind the batch, and with a search that must defer it.
func eachSearch(t *testing.T, play func(t *testing.T, noLookahead bool)) {
	for name, noLookahead := range map[string]bool{"lookahead": false, "deferrals": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { play(t, noLookahead) })
		})
	}
}

// runEachSearch is run for each kind of search.
func (p plot) runEachSearch(t *testing.T) {
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		p.NoLookahead = noLookahead
		p.run(t)
	})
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

// A relay remembers a failed event that its peer has delivered, and new events keep both relays busy.
func TestReceiver_AKeyThatHasRecoveredAtAnotherRelayIsNotPassedForLong(t *testing.T) {
	t.Parallel()
	for range tier.Scale(2, 10) {
		synctest.Test(t, plot{
			Seed: 88376365821874, Relays: 2, Competing: relay.OnErrorStop, Concurrency: 8, Keys: 500, RandomShare: 0.48, RandomAnswer: unmarked,
		}.run)
	}
}

// startOutage starts a relay with competing claims, and returns when an outage of 30 s begins. The
// relay probes shortly before its end, and then pauses for 15 s.
func startOutage(t *testing.T, noLookahead bool) *stage {
	s := plot{Competing: relay.OnErrorContinue, Concurrency: 8, Outage: 30 * time.Second, DownAnswer: status500, NoLookahead: noLookahead}.start(t)
	s.breakReceiver()
	time.Sleep(time.Until(s.downtimes[0].from))
	return s
}

func TestReceiver_ALongPauseKeepsNoEventsFromAnotherRelay(t *testing.T) {
	t.Parallel()
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		s := startOutage(t, noLookahead)
		s.write(tickets("good-", 1000, ""))
		time.Sleep(s.Outage)
		joined := time.Now()
		s.join(1)
		s.finish()
		s.none("wait", "were not sent within 5 s", func(e *ticket) bool { return e.accepted.Sub(joined) > 5*time.Second })
	})
}

func TestReceiver_TheSearchAdvancesAfterLongPauses(t *testing.T) {
	t.Parallel()
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		s := startOutage(t, noLookahead)
		s.write(append(tickets("bad-", 100, status500), tickets("good-", 100, "")...))
		time.Sleep(s.Outage + 2*longestPause + 5*time.Second)
		repaired := time.Now()
		s.finish()
		s.none("wait", "were healthy and not found in two rounds", func(e *ticket) bool { return e.healthy() && e.accepted.After(repaired) })
	})
}

// The rows that a search has deferred fill claims as retries do, but need no longer back-off to drain.
func TestReceiver_AnOutageDoesNotLengthenLaterBackOffs(t *testing.T) {
	t.Parallel()
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		s := startOutage(t, noLookahead)
		events := tickets("key-", 600, "")
		for i := 2; i < len(events); i += 3 {
			events[i].fails = status503
		}
		s.write(events)
		for len(s.db.Delivered()) < 400 && time.Since(events[0].written) < recoveryBound {
			time.Sleep(waitStep)
		}
		repaired := time.Now()
		s.finish()
		s.none("retry", "were retried late", func(e *ticket) bool { return e.accepted.Sub(repaired) > 20*time.Second })
	})
}

// The outage lasts until every row was deferred, so that no claim of new events finds the healthy ones.
func TestReceiver_TheSearchReachesEveryBatch(t *testing.T) {
	t.Parallel()
	for _, bad := range []struct{ before, behind int }{{300, 0}, {1000, 0}, {0, 300}} {
		t.Run(fmt.Sprintf("%d before and %d behind", bad.before, bad.behind), func(t *testing.T) {
			if bad.before != 300 {
				tier.Full(t)
			}
			t.Parallel()
			eachSearch(t, func(t *testing.T, noLookahead bool) {
				events := slices.Concat(tickets("before-", bad.before, status500), tickets("good-", 100, ""), tickets("behind-", bad.behind, status500))
				search := time.Duration(len(events)/100+1) * longestPause // a round for each batch, and one to spare
				s := plot{Competing: relay.OnErrorContinue, Concurrency: 8, Outage: search, DownAnswer: status500, NoLookahead: noLookahead}.start(t)
				s.breakReceiver()
				time.Sleep(time.Until(s.downtimes[0].from))
				s.write(events)
				time.Sleep(s.Outage + search)
				repaired := time.Now()
				s.finish()
				s.none("wait", "were healthy and not found", func(e *ticket) bool { return e.healthy() && e.accepted.After(repaired) })
			})
		})
	}
}

// If the new events of failing keys came just before its retries, a poison event would lose its rounds.
//
// That shows only if more first tries fail than the rule on verdicts allows, here those of 3 keys in 50.
// The waits between rounds are random, so a few plays in a hundred are then late by chance, and the
// bound applies to the median.
func TestReceiver_FailingKeysDoNotDelayAVerdict(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := drawPlot(80)
	if p.Competing == "" || p.KeyShare == 0 {
		t.Fatalf("the seed no longer draws competing claims with failing keys: %+v", p)
	}
	const plays = 7
	var late []error
	for range plays {
		synctest.Test(t, func(t *testing.T) {
			if err := p.play(t, (*stage).firstGuilty); err != nil {
				late = append(late, err)
			}
		})
	}
	if len(late) > plays/2 {
		t.Errorf("%v, in %d of %d plays", late[0], len(late), plays)
	}
}

// The untried events of failing keys fill more claims than a search has rounds.
func TestReceiver_ProbesPassTheBacklogOfFailingKeys(t *testing.T) {
	t.Parallel()
	for _, onError := range []string{relay.OnErrorStop, relay.OnErrorContinue} {
		t.Run(onError, func(t *testing.T) {
			if onError != relay.OnErrorStop {
				tier.Full(t)
			}
			t.Parallel()
			eachSearch(t, func(t *testing.T, noLookahead bool) {
				s := plot{Competing: onError, Concurrency: 8, NoLookahead: noLookahead}.start(t)
				s.breakReceiver()
				s.write(tickets("bad-", 10, status503))
				s.traffic(5 * time.Second)
				for range 300 {
					s.write(tickets("bad-", 10, status503))
				}
				good := &ticket{key: "good"}
				s.write([]*ticket{good})
				time.Sleep(2 * healthyBound)
				s.finish()
				if waited := good.accepted.Sub(good.written); waited > healthyBound {
					t.Errorf("wait: the healthy event took %v", waited)
				}
			})
		})
	}
}

// Seed 315 draws more slow requests in a row than waitBound estimates. In seed 509, an outage leaves
// a backlog in which the events of failing keys come to stand first.
func TestReceiver_SlowRequestsOneAtATime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, seed := range []uint64{315, 509} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := drawPlot(seed)
			if p.Competing != relay.OnErrorStop || p.Slow == 0 {
				t.Fatalf("the seed no longer draws slow requests with on_error: stop: %+v", p)
			}
			synctest.Test(t, p.run)
		})
	}
}

// With on_error: stop, nearly every other claim ends at its first event. The first tries then need
// three quarters of the relay's time, so they fall behind if the retries get more than their share.
func TestReceiver_FirstTriesThatFailKeepTheirPriority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 98227547568624, Competing: relay.OnErrorStop, Concurrency: 32, Keys: 500,
		KeyShare: 0.05, KeyAnswer: status500, Poison: 28, PoisonAnswer: status500, RandomShare: 0.44, RandomAnswer: status500,
	}.run)
}

// The slow requests leave a fifth of the relay's time, and an outage leaves a backlog. That grows
// further if each slow request gives the retries of the poison events another turn.
func TestReceiver_FirstTriesThatAreSlowKeepTheirPriority(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 60220612379665, Competing: relay.OnErrorStop, Concurrency: 8, Keyless: true,
		Poison: 112, PoisonAnswer: status500, SlowShare: 0.005, Slow: 2 * time.Second, Outage: 40 * time.Second, DownAnswer: status500,
	}.run)
}

// A first 503 leaves no mark in its row, so a claim of first tries would be filled with its retries.
func TestReceiver_UnmarkedFailuresDoNotCrowdOutFirstTries(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 98227547568624, Competing: relay.OnErrorStop, Concurrency: 32, Keys: 500,
		KeyShare: 0.05, KeyAnswer: status503, Poison: 28, PoisonAnswer: status503, RandomShare: 0.44, RandomAnswer: status503,
	}.run)
}

// A search defers rows without a try. New events must not pass them whenever a poison event fails.
func TestReceiver_APoisonEventPutsNoNewEventsBeforeDeferredOnes(t *testing.T) {
	t.Parallel()
	eachSearch(t, func(t *testing.T, noLookahead bool) {
		s := plot{Competing: relay.OnErrorStop, Outage: 10 * time.Second, DownAnswer: status500, NoLookahead: noLookahead}.start(t)
		s.breakReceiver()
		time.Sleep(time.Until(s.downtimes[0].from))
		old, young := tickets("old-", 400, ""), tickets("young-", 1000, "")
		s.write(append(tickets("poison-", 1, status500), old...))
		for len(s.db.Delivered()) == 0 && time.Since(old[0].written) < recoveryBound {
			time.Sleep(waitStep)
		}
		s.write(young)
		time.Sleep(20 * time.Second)
		s.finish()
		s.none("wait", "were passed by more than two claims of new events", func(e *ticket) bool {
			return e.healthy() && e.index < young[0].index && e.tried.After(young[200].tried)
		})
	})
}

// The last first tries of a backlog fill no claim, and nearly every other one ends its claim. The
// retries that have piled up must not come between them.
func TestReceiver_AFewFirstTriesKeepTheirPriority(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := plot{Seed: 1, Competing: relay.OnErrorStop, RandomShare: 0.44, RandomAnswer: status500}.start(t)
		s.breakReceiver()
		events := tickets("key-", 2000, "")
		s.write(events)
		time.Sleep(time.Minute)
		s.finish()
		lastClaim := events[len(events)-100].tried
		s.none("wait", "were not sent within 5 s of their turn", func(e *ticket) bool { return e.tried.Sub(lastClaim) > healthyBound })
	})
}

// The test of a suspected event comes before the other retries of its claim, which would all fail in its crash.
func TestReceiver_RetriesDoNotFailInEveryCrash(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := plot{Competing: relay.OnErrorStop, Crashers: 1, Restart: 3 * time.Second}.start(t)
		s.breakReceiver()
		s.traffic(time.Minute)
		s.finish()
		s.none("retry", "failed more than twice in the crashes of another", func(e *ticket) bool { return e.healthy() && e.unlucky > 2 })
	})
}

// The receiver is up for too short a time to take the events of each crash, so a backlog grows.
func TestReceiver_OneCrashAfterAnother(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, poison := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(poison, " poison events"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, plot{Seed: 1, Competing: relay.OnErrorStop, Poison: poison, PoisonAnswer: status500, Crashers: 1, Restart: 3 * time.Second}.run)
		})
	}
}

// An outage and the crashes of two events leave a large backlog, although delivery has not stalled.
func TestReceiver_CrashesAfterAnOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 7000000572, Competing: relay.OnErrorStop, Keys: 50, Poison: 5, PoisonAnswer: status503,
		Crashers: 2, Restart: 3 * time.Second, Outage: 40 * time.Second, DownAnswer: status500,
	}.run)
}

// Every new event is behind a deferred row of its key, and poison events fill the oldest claim. The
// search gets past them only if claims of new events do not use up the time for which they are deferred.
func TestReceiver_TheSearchAdvancesWhileNewEventsCannotBeProbes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	plot{
		Seed: 8100000147, Competing: relay.OnErrorStop, Concurrency: 8, Keys: 50,
		Poison: 53, PoisonAnswer: status500, SlowShare: 0.005, Slow: 2 * time.Second, Outage: 40 * time.Second, DownAnswer: status503,
	}.runEachSearch(t)
}

// Slow requests keep up a backlog, in which a first try that fails ends nearly every claim.
func TestReceiver_ABacklogDoesNotStarveRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, plot{
		Seed: 7000000563, Competing: relay.OnErrorStop, Concurrency: 32,
		RandomShare: 0.1, RandomAnswer: status503, SlowShare: 0.005, Slow: 2 * time.Second,
	}.run)
}

// The failures among the rows that a search has deferred earn time for first tries. That time belongs
// to the rest of those rows, which are older than the new events.
func TestReceiver_DeferredEventsKeepTheirPlaceAmongFirstTries(t *testing.T) {
	t.Parallel()
	for _, onError := range []string{relay.OnErrorStop, relay.OnErrorContinue} {
		t.Run(onError, func(t *testing.T) {
			t.Parallel()
			eachSearch(t, func(t *testing.T, noLookahead bool) {
				s := plot{
					Seed: 1, Competing: onError, Concurrency: 1, NoLookahead: noLookahead,
					RandomShare: 0.25, RandomAnswer: status503, Outage: 10 * time.Second, DownAnswer: status500,
				}.start(t)
				s.breakReceiver()
				time.Sleep(time.Until(s.downtimes[0].from))
				old, young := tickets("old-", 500, ""), tickets("young-", 500, "")
				s.write(old)
				for len(s.db.Delivered()) == 0 && time.Since(old[0].written) < recoveryBound {
					time.Sleep(waitStep)
				}
				s.write(young)
				time.Sleep(20 * time.Second)
				s.finish()
				s.none("wait", "were passed by more than two claims of new events", func(e *ticket) bool {
					return e.index < young[0].index && e.tried.After(young[200].tried)
				})
			})
		})
	}
}

// A search defers healthy events behind two claims of poison events that have had no try either.
func TestReceiver_DeferredPoisonEventsGetTheTimeOfFirstTries(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	plot{
		Seed: 18, Competing: relay.OnErrorStop, Concurrency: 8,
		Poison: 210, PoisonAnswer: status500, RandomShare: 0.24, RandomAnswer: status503,
	}.runEachSearch(t)
}

// The first rows of every key are deferred, so the search finds only the poison events to probe with.
func TestReceiver_PoisonEventsTakeNoRoundOfASearch(t *testing.T) {
	t.Parallel()
	plot{
		Seed: 9400000349, Competing: relay.OnErrorContinue, Keys: 50, Poison: 5, PoisonAnswer: status503, Outage: 40 * time.Second, DownAnswer: status500,
	}.runEachSearch(t)
}
