package modeltest

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

// TestModel_Found replays the histories that once broke a rule, as shrunk. Each
// is played often, since goroutines run in another order each time.
func TestModel_Found(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const ms = time.Millisecond
	for name, h := range map[string]history{
		// The later rows of a key were marked as held behind the first, and the
		// first forgotten when the destination failed: the read of the closed key
		// waited for a mark of the first, and the fetch for the end of that read.
		"a key with more than a batch fails": {
			relays: 1, leases: true, policy: "block", batch: 1, perCall: 300 * ms, perTopic: true,
			steps: []step{
				{op: "write", topic: "a", key: "l", count: 3, fate: fate{kind: "unknown", times: 2}},
			},
		},
		// What waited for a destination that was being probed made room, and the
		// next fetch brought it back at once, without end.
		"the memory is full of a destination that is probed": {
			relays: 1, leases: true, policy: "dead_letter", batch: 2, perCall: ms, perEvent: 700 * ms, perTopic: true, mixes: true,
			steps: []step{
				{op: "insert", slot: 0, topic: "b", count: 2, fate: fate{kind: "rejected", times: 2}},
				{op: "write", topic: "a", key: "k", count: 1, fate: fate{kind: "unavailable", times: 4}},
				{op: "insert", slot: 0, topic: "a", key: "k", count: 2},
				{op: "write", topic: "a", key: "k", count: 2, fate: fate{kind: "unavailable", times: 4}},
				{op: "insert", slot: 0, topic: "b", key: "k", count: 3, fate: fate{kind: "permanent", times: 2, final: true}},
				{op: "write", topic: "a", key: "l", count: 2},
				{op: "write", topic: "a", key: "m", count: 1},
			},
		},
		// Fetches asked for ids above a floor, and so found a later event of a key
		// before those that had been forgotten when the destination failed,
		"events forgotten in an outage come before the later ones of their key": {
			relays: 1, leases: true, policy: "block", batch: 4000, perEvent: 700 * ms,
			steps: []step{
				{op: "insert", topic: "a", key: "k", count: 20, fate: fate{kind: "unavailable", times: 4}, schedule: 485 * ms},
				{op: "pause", lasts: 14605 * ms},
				{op: "hang up", wait: 1044 * ms},
			},
		},
		// or before one that committed below the floor.
		"a lower id that commits late comes before the later events of its key": {
			relays: 1, leases: true, policy: "block", batch: 4000,
			steps: []step{
				{op: "insert", slot: 0, topic: "a", key: "k", count: 1},
				{op: "slow", lasts: 30 * time.Second},
				{op: "write", topic: "a", key: "l", count: 1, wait: 2 * time.Second},
				{op: "write", topic: "a", key: "l", count: 1, wait: time.Second},
				{op: "write", topic: "a", key: "l", count: 1, wait: time.Second},
				{op: "write", topic: "a", key: "l", count: 1, wait: time.Second},
				{op: "commit", slot: 0},
				{op: "write", topic: "a", key: "k", count: 1},
			},
		},
		// The eviction left less than half of the allowance, so a fetch brought the rows back at once.
		"a slow destination keeps few rows of its keys": {
			relays: 3, leases: true, policy: "dead_letter", maxAttempts: 3, batch: 50, perEvent: 700 * ms, resolves: true,
			steps: []step{
				{op: "write", topic: "a", key: "m", count: 20, wait: ms},
				{op: "write", topic: "b", key: "k", count: 20, fate: fate{kind: "permanent", times: 3}},
				{op: "write", topic: "a", count: 1},
				{op: "write", topic: "a", key: "m", count: 20, fate: fate{kind: "unavailable", times: 4}, schedule: 4 * ms},
				{op: "write", topic: "a", key: "k", count: 1},
				{op: "write", topic: "b", key: "k", count: 20},
				{op: "write", topic: "a", key: "l", count: 2},
			},
		},
		// One relay drains a removed branch, and the others stand by for it although they have its routes.
		"the routes stay in force when the relay that drains a removed branch is reloaded": {
			relays: 3, leases: true, batch: 2, perCall: 300 * ms, perEvent: ms, perTopic: true, branches: 514, rollouts: true,
			steps: []step{
				{op: "surge", wait: 4 * time.Second},
				{op: "replace", slot: 1, wait: time.Second},
				{op: "reload", slot: 1, wait: time.Second},
				{op: "write", topic: "b", count: 2, fate: fate{kind: "rejected", times: 4}, wait: 4 * time.Second},
				{op: "replace", wait: 4001 * ms},
				{op: "surge", wait: 2 * ms},
				{op: "undo", wait: time.Second},
				{op: "reload", slot: 2},
				{op: "reload"},
				{op: "write", topic: "b", key: "k", wait: ms},
				{op: "write", topic: "b", key: "k", wait: 150 * ms},
			},
		},
		// The timeout is the customer's, so the relay that joins gets the key's lane only after the next request.
		"a request times out while the customer works on it": {
			relays: 1, leases: true, batch: 50, perEvent: 10 * time.Second, customers: true,
			steps: []step{
				{op: "slow customer", topic: "a", key: "k", lasts: 10 * time.Second, wait: time.Second},
				{op: "write", topic: "a", key: "k"},
				{op: "start", wait: 20 * time.Second},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h.repeat(t)
		})
	}
}

func (h history) repeat(t *testing.T) {
	for range 20 {
		if breaches := h.play(t); len(breaches) > 0 {
			t.Fatal(strings.Join(breaches, "\n"))
		}
	}
}
