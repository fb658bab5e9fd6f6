// Package heldkeys keeps a key in order when one of its events must wait. It owns the relay's work on
// keys that have held rows. The [storeapi.Store] calls such a key closed.
//
// When an event must wait, one settlement marks its row as held, and marks the buffered later
// rows of its key as HeldBehind. From that commit on, every relay's fetches leave the key out,
// also after a restart. A fetch that meets a later row of the key has it marked too. No mark is
// ever removed: a held row leaves only by delivery, as a dead letter, or through an operator.
//
// When the key's first row is due, the lane's owner reads the key with a query of its own. It
// sends and settles those rows, and repeats until no held row is left:
//
//	Fetched.Due, a key scan, own work done
//	          │
//	          ▼                rows                    settled
//	       to read ──► read ─────────► queue, batches ────────► to read
//	                     │ waiting or blocked: forget it, the store knows
//	                     │ no held row: fetches bring its rows again
//
// The read stops before the lowest row of the key that is not held. That row is in flight or
// about to be marked, so the key is read again a moment later.
//
// Order does not rest on leases, with one exception below. A relay can freeze, lose its lease and
// resume sending, so two relays can briefly serve one lane. That causes duplicates, but three
// rules keep each key in order without a clock:
//
//  1. A failure is recorded in the table. Every fetch reads rows and marks from one snapshot,
//     and skips keys that have a held row.
//  2. Such a key is read oldest row first, and only up to the first row that is not held,
//     because another relay may be sending that row.
//  3. A held row stays held until it is delivered, dead-lettered or removed.
//
// Package modeltest checks these rules with three relays that each believe that they own every
// lane, under crashes and lost acknowledgements.
//
// The exception is a topic that gets its first branches. A read of a key does not show the copies
// of its earlier events, so a relay with a plain route that has not seen the topic's record must
// stop sending before another relay takes its lane and splits. See [branches.ReadCheck].
package heldkeys

import (
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/settle"
)

// HeldKeys is this relay's work on keys that have held rows.
type HeldKeys struct {
	*env.Env
	store    storeapi.Store
	lease    *membership.Lease
	router   *destinations.Router
	throttle *destinations.Throttle
	buffer   *buffer.Buffer
	poller   *poll.Poller
	settler  *settle.Settler
	check    *branches.ReadCheck

	keys     map[storeapi.Key]*heldKey
	toRead   []*heldKey
	later    []laterRead
	reading  bool
	lost     driver.Lanes // not ours at some time since the read in flight was sent
	unlocked int          // [buffer.Locked.Ended] at that time
	cursor   storeapi.Key // of the key scan
	yielded  time.Time    // see YieldToFetch
}

// heldKey exists while this relay works on a key, and not while the key only waits in the
// store. While it exists, no fetched row of the key is sent.
type heldKey struct {
	storeapi.Key
	pending  int // settlements that decide about its rows and have not committed
	items    int // its rows in the buffer
	reading  bool
	queued   bool // it is in toRead
	wantRead bool
	seen     bool   // a read has returned rows of it
	released func() // for each of its rows that leaves the buffer
}

func (k *heldKey) busy() bool {
	awaitsRows := k.pending > 0 || k.items > 0
	return awaitsRows || k.reading || k.queued
}

// count makes the key wait for a buffered row, unless a key does so already.
func (k *heldKey) count(it *buffer.Item) {
	if it.OnRelease(k.released) {
		k.items++
	}
}

// New returns the held keys of one run.
func New(store storeapi.Store, lease *membership.Lease, router *destinations.Router, throttle *destinations.Throttle,
	b *buffer.Buffer, poller *poll.Poller, settler *settle.Settler, check *branches.ReadCheck,
) *HeldKeys {
	return &HeldKeys{
		Env: lease.Env, store: store, lease: lease, router: router, throttle: throttle,
		buffer: b, poller: poller, settler: settler, check: check, keys: map[storeapi.Key]*heldKey{},
	}
}

// Reset forgets all keys, after a change of the server.
func (h *HeldKeys) Reset() {
	h.keys, h.toRead, h.later = map[storeapi.Key]*heldKey{}, nil, nil
	h.reading, h.cursor = false, storeapi.Key{}
}

// Has reports whether fetched rows of a key must wait.
func (h *HeldKeys) Has(k storeapi.Key) bool {
	return len(h.keys) > 0 && k.Key != "" && h.keys[k] != nil
}

// Any reports whether the relay works on some key.
func (h *HeldKeys) Any() bool { return len(h.keys) > 0 }

// Busy reports whether the scan has yet to see a key, or a key waits for more than the delivery of
// its buffered rows.
func (h *HeldKeys) Busy() bool {
	for _, k := range h.keys {
		if k.items == 0 || k.pending > 0 {
			return true
		}
	}
	return h.reading || h.poller.Schedule().KeyScan().Busy()
}

// LoseLanes drops the rows of some lanes from the read in flight.
func (h *HeldKeys) LoseLanes(lanes driver.Lanes) { h.lost = h.lost.Union(lanes) }

// Step holds slow backlogs, reads the keys that are due, and scans for others.
func (h *HeldKeys) Step(now time.Time) {
	h.holdOverflow(now)
	h.endLaterReads(now)
	if !h.Loop.Stopping() && h.lease.Serves() && !h.yields(now) {
		h.stepRead()
		h.stepScan(now)
	}
}

func (h *HeldKeys) get(key storeapi.Key) *heldKey {
	if k := h.keys[key]; k != nil {
		return k
	}
	k := &heldKey{Key: key}
	k.released = func() {
		k.items--
		h.advance(k)
	}
	h.keys[key] = k
	h.buffer.Changes.Touch(key)
	return k
}

// advance queues a key for a read or forgets it, once no work on it is left.
func (h *HeldKeys) advance(k *heldKey) {
	switch {
	case k.busy() || h.keys[k.Key] != k:
	case !k.wantRead || h.Loop.Stopping():
		delete(h.keys, k.Key)
		h.buffer.Changes.Touch(k.Key)
	default:
		k.queued, k.wantRead = true, false
		h.toRead = append(h.toRead, k)
	}
}
