package modeltest

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/test/lockstore"
)

// fillDisk makes the store refuse some writes, up to all but deletions.
func (w *world) fillDisk(s step) {
	level := lockstore.Fullness(s.seed % uint64(lockstore.NoCommits))
	if level > lockstore.NoMarks && w.h.relays > 1 { // relays overlap when borrowed lanes return
		w.model.faulty = true
	}
	w.locks.Disk.Fill(level, s.lasts)
}

// A full disk is no fault for a single relay, or while leases can be written, so it causes no duplicate.
func TestModel_AFullDiskKeepsTheGuarantees(t *testing.T) {
	t.Parallel()
	filling := []string{"full disk", "full disk", "full disk"}
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		if rapid.Bool().Draw(rt, "faultless") {
			h = drawHistory(rt, writing, filling, failing)
		} else {
			h = drawHistory(rt, writing, filling, joining, failing, breaking)
			h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...) // duplicates are expected
		}
		h.withMishaps(rt).must(t, rt)
	})
}

// Each lock or full disk gets a second mishap while it lasts, after events of the same key.
func TestModel_ASecondMishapKeepsTheGuarantees(t *testing.T) {
	t.Parallel()
	first := []string{"lock", "lock", "full disk"}
	rapid.Check(t, func(rt *rapid.T) {
		h, second := drawHistory(rt, writing, first), slices.Concat(first, failing)
		var steps []step
		if !rapid.Bool().Draw(rt, "faultless") {
			second, steps = slices.Concat(second, joining, breaking), []step{{op: "losses", lasts: time.Second}}
		}
		for _, s := range h.steps {
			if s.lasts == 0 {
				steps = append(steps, s)
				continue
			}
			s.lasts += 2 * lockstore.Wait
			events := step{op: "write", topic: s.topic, key: "k", count: 3, fate: fate{kind: "rejected", times: int(s.seed % 2)}}
			steps = append(steps, events, s, during(rt, s, second))
		}
		h.steps, h.hiddenLocks = steps, rapid.Bool().Draw(rt, "hidden locks")
		h.withMishaps(rt).must(t, rt)
	})
}

// during draws a mishap that begins before another has ended, and outlasts it.
func during(rt *rapid.T, first step, ops []string) step {
	second := first
	second.op, second.seed = rapid.SampledFrom(ops).Draw(rt, "second"), rapid.Uint64().Draw(rt, "seed")
	second.wait = first.lasts * time.Duration(rapid.IntRange(0, 9).Draw(rt, "tenths")) / 10
	return second
}

// withMishaps gives a history the store that has locks and a disk.
func (h history) withMishaps(rt *rapid.T) history {
	if rapid.IntRange(0, 3).Draw(rt, "branches") == 0 {
		h.branches, h.maxAttempts, h.resolves = rapid.Uint64Min(1).Draw(rt, "routes"), 0, false
	}
	h.leases, h.locks, h.tails = true, true, rapid.Bool().Draw(rt, "tails")
	h.perEvent, h.steps = min(h.perEvent, 50*time.Millisecond), withTrickle(rt, h.steps)
	return h
}
