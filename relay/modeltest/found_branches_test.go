package modeltest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

// The same as TestModel_Found, for changes of the routes. The seed of an edit decides what it changes.
func TestModel_FoundWithBranches(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const ms = time.Millisecond
	write := step{wait: time.Second, op: "write", topic: "a", key: "k", count: 3}
	edit := func(seed uint64) step { return step{wait: 5 * time.Second, op: "edit routes", seed: seed} }
	later := step{wait: 40 * time.Second, op: "write", topic: "a", key: "k", count: 3}
	for name, h := range map[string]history{
		"a branch is renamed without formerly, is retired, and returns": {
			relays: 1, leases: true, batch: 2, branches: 204668594,
			steps: []step{write, edit(1644), edit(3), later, edit(3), later},
		},
		"only a missing branch takes an event": {
			relays: 1, leases: true, batch: 1, branches: 7,
			steps: []step{write, edit(64381563), edit(4174476), later},
		},
		"a missing branch takes events long after its last relay": {
			relays: 1, leases: true, batch: 1, branches: 7,
			steps: []step{write, edit(64381563), later},
		},
		"status still prints an undo when the next branch is retired": {
			relays: 1, leases: true, batch: 50, branches: 15811,
			steps: []step{
				write,
				{wait: 5 * time.Second, op: "retire", topic: "a", seed: 0},
				write,
				{wait: 5 * time.Second, op: "follow"},
				{op: "retire", topic: "a", seed: 2},
				{op: "follow"},
				write,
			},
		},
		"a standby still waits for a branch that its peers may leave out": {
			relays: 2, leases: true, batch: 1, perEvent: ms, lag: true, rollouts: true, branches: 76,
			steps: []step{
				{wait: time.Second, op: "write", slot: 1, topic: "a", key: "k", count: 2},
				{wait: time.Second, op: "write", topic: "a", key: "k"},
				{wait: 3613 * ms, op: "write", topic: "b", key: "k"},
				{op: "write", slot: 2, topic: "a", key: "k", count: 1, fate: fate{kind: "unavailable", times: 3}},
				{wait: 400 * ms, op: "write", topic: "a", key: "k"},
				{op: "outage", topic: "b", lasts: 348 * ms},
				{wait: 150 * ms, op: "write", topic: "b", key: "k"},
				{wait: 1007 * ms, op: "outage", topic: "b", lasts: 25934 * ms},
				{op: "write", topic: "b", key: "k"},
				{wait: 4 * time.Second, op: "write", topic: "a", key: "k"},
				{wait: 4002 * ms, op: "write", topic: "b", key: "l", count: 1},
				{wait: 400 * ms, op: "write", topic: "b", key: "l"},
				{wait: 4 * time.Second, op: "surge", slot: 1},
				{wait: 400 * ms, op: "write", topic: "a", key: "k"},
				{wait: 29 * ms, op: "write", topic: "b", key: "k", count: 3, fate: fate{kind: "unavailable", times: 3}},
				{wait: 150 * ms, op: "write", topic: "b", key: "k"},
				{wait: time.Second, op: "roll back", seed: 27043},
			},
		},
		"a plain route still sends what another relay's branches drop": {
			relays: 3, batch: 4000, perEvent: 50 * ms, perTopic: true, branches: 51909976297585325,
			steps: []step{
				{wait: 150 * ms, op: "write", topic: "b", key: "k"},
				{op: "edit routes", seed: 203},
				{wait: ms, op: "write", topic: "b", key: "k"},
				{op: "write", topic: "b", key: "l", count: 20},
				{wait: 400 * ms, op: "write", topic: "b", key: "l"},
				{op: "write", topic: "a", key: "l"},
				{wait: 10 * time.Second, op: "losses", lasts: ms}, // duplicates are expected
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h.repeat(t)
		})
	}
}
