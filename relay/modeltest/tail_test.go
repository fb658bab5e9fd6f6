package modeltest

import (
	"cmp"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// tailing is what can happen between a log and its table.
var tailing = []string{"log", "log", "overflow", "poll", "tail", "tail"}

// The three checks of check_test.go, with relays that tail.
func TestModel_TailingKeepsTheGuarantees(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		switch rapid.SampledFrom([]string{"faultless", "faults", "leaseless"}).Draw(rt, "kind") {
		case "faultless":
			h = drawHistory(rt, writing, writing, tailing, joining, failing)
			h.leases = true
		case "faults":
			h = drawHistory(rt, writing, writing, tailing, joining, failing, breaking)
			h.leases = true
		case "leaseless":
			h = drawHistory(rt, writing, writing, tailing, failing, []string{"restart", "losses", "pause"})
			h.relays = 3
			h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...)
		}
		h.tails, h.steps = true, withTrickle(rt, h.steps)
		h.steps[0].wait += rapid.SampledFrom([]time.Duration{5 * time.Second, 0}).Draw(rt, "head_start")
		h.must(t, rt)
	})
}

// withTrickle follows each step by a plain event of its key, about as much later as a read
// or a call takes: the one that would overtake.
func withTrickle(rt *rapid.T, steps []step) (out []step) {
	for _, s := range steps {
		wait := rapid.SampledFrom([]time.Duration{150, 400, 1, 0, 1000}).Draw(rt, "trickle") * time.Millisecond
		out = append(out, s, step{wait: wait, op: "write", topic: cmp.Or(s.topic, "a"), key: cmp.Or(s.key, "k")})
	}
	return out
}
