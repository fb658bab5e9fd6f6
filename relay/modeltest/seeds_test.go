package modeltest

import (
	"cmp"
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

var (
	firstSeed = flag.Uint64("seeds.first", 0, "the first seed of the tests that draw from a seed")
	seedCount = flag.Int("seeds.count", 0, "how many seeds those tests play, in place of their own number")
	countSlow = flag.Bool("slow.count", false, "only log the waits that break no guarantee")
)

// TestMain plays a quarter of the histories of each rapid.Check below the full tier. With -short,
// rapid plays a fifth of those.
func TestMain(m *testing.M) {
	flag.Parse()
	if checks := flag.Lookup("rapid.checks").Value; !tier.InFull() && checks.String() == "100" {
		_ = checks.Set("25") // it is a number
	}
	m.Run()
}

// These many of a test's own seeds run in "make test" and in CI.
const quickSeeds, seedsInCI = 5, 13

// eachSeed plays one history for each of count seeds, in virtual time. "make hunt" gives new seeds to
// each test that calls this function or rapid.Check.
//
// A seed fixes the history but not the relays' jitter, so a rare failure may need -count.
func eachSeed(t *testing.T, count int, play func(t *testing.T, seed uint64)) {
	name := t.Name()
	for i := range cmp.Or(*seedCount, count) {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if i >= quickSeeds {
				tier.CI(t)
			}
			if i >= seedsInCI {
				tier.Full(t)
			}
			t.Parallel()
			t.Logf("rerun: go test ./relay/modeltest -run '^%s$' -seeds.first=%d -seeds.count=1", name, seed)
			synctest.Test(t, func(t *testing.T) { play(t, seed) })
		})
	}
}

// slow reports a breach of a rule about speed that docs/guarantees.md does not promise. It fails a fixed
// history like any other breach. The hunt only counts it, and fails if such histories are frequent.
func slow(t *testing.T, format string, args ...any) {
	t.Helper()
	if *countSlow {
		t.Logf("slow history %s: %s", t.Name(), fmt.Sprintf(format, args...))
		return
	}
	t.Errorf(format, args...)
}

// slowMargin is by how much a healthy event may miss its 5 s before the hunt fails at once.
const slowMargin = 30*time.Second - healthyBound

// overdue reports that a healthy event has missed its bound by some time.
func overdue(t *testing.T, by time.Duration, format string, args ...any) {
	t.Helper()
	if by <= slowMargin {
		slow(t, format, args...)
		return
	}
	t.Errorf(format, args...)
}
