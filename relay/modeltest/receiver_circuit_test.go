package modeltest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// So many failures look like an overload, but fewer requests are no cure.
func TestReceiver_MoreThanAThirdOfAllTriesFail(t *testing.T) {
	t.Parallel()
	slowly := 100 * time.Millisecond
	for name, p := range map[string]plot{
		"competing claims":     {Seed: 9500001426, Competing: relay.OnErrorContinue, Concurrency: 32, Latency: slowly, RandomShare: 0.45, RandomAnswer: status500},
		"two in five":          {Seed: 9600021810, Competing: relay.OnErrorContinue, Concurrency: 32, Latency: slowly, RandomShare: 0.41, RandomAnswer: status503},
		"beside slow requests": {Seed: 9600007650, Concurrency: 8, KeyShare: 0.05, KeyAnswer: status503, RandomShare: 0.39, RandomAnswer: status500, SlowShare: 0.004, Slow: 10 * time.Second},
		"beside poison events": {Seed: 8317844233634, Concurrency: 32, Latency: slowly, Keys: 50, Poison: 252, PoisonAnswer: status500, RandomShare: 0.35, RandomAnswer: status500},
	} {
		t.Run(name, func(t *testing.T) {
			tier.Full(t)
			t.Parallel()
			synctest.Test(t, p.run)
		})
	}
}

// These plots are at the edge of what the rules leave out.
func TestReceiver_TheRulesAllowForFutileRetriesAndLongQueues(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	stop := relay.OnErrorStop
	for name, p := range map[string]plot{
		"most tries fail by chance": {
			Seed: 9400000271, Keys: 500, RandomShare: 0.73, RandomAnswer: unmarked, Crashers: 1, Restart: 3 * time.Second, Capacity: 36, DownAnswer: unmarked,
		},
		"poison events in an overload": {
			Seed: 9500001829, Concurrency: 8, Keys: 500, Poison: 40, PoisonAnswer: status500, Outage: 3 * time.Second, Capacity: 10, DownAnswer: status500,
		},
		"no new event shows the crash": {
			Seed: 9800000324, Concurrency: 32, Latency: 100 * time.Millisecond, Keys: 500, KeyShare: 0.67, KeyAnswer: status500, Crashers: 1, Restart: 3 * time.Second,
		},
		"most retries fail in crashes": {
			Seed: 249032549898460, Relays: 3, Competing: relay.OnErrorContinue, Keys: 50, RandomShare: 0.1, RandomAnswer: status500, Crashers: 2, Restart: 3 * time.Second,
		},
		"no time is left for verdicts": {Seed: 9700002360, Competing: stop, KeyShare: 0.02, KeyAnswer: status500, SlowShare: 0.005, Slow: 2 * time.Second},
		"each claim of a backlog has a slow request": {
			Seed: 9700001235, Competing: relay.OnErrorContinue, Concurrency: 8, SlowShare: 0.005, Slow: 2 * time.Second,
			Crashers: 1, Restart: time.Second, Outage: 40 * time.Second, DownAnswer: unmarked,
		},
		"a probe waits in the backlog of crashes": {Seed: 9400000060, Competing: stop, Crashers: 2, Restart: 3 * time.Second},
		"slow retries in the backlog of crashes":  {Seed: 9400000828, Competing: stop, SlowShare: 0.005, Slow: 2 * time.Second, Crashers: 1, Restart: 3 * time.Second},
		"each failure costs a claim":              {Seed: 9500000600, Competing: stop, KeyShare: 0.2, KeyAnswer: unmarked, SlowShare: 0.005, Slow: 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, p.run)
		})
	}
}
