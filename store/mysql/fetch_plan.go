package mysql

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
)

// A fetch guesses from earlier ones which read will be enough. Each read checks the guess in its own
// snapshot, so a wrong one costs only another read.

// The bounds of a single statement.
const (
	// singleSkip bounds the rows in flight. It passes each of them, where a transaction skips ranges.
	singleSkip = 1000
	// singleWithout bounds the topics that are left out.
	singleWithout = 64
	// fewRows, fewSkipped and fewBytes bound one that looks up the key of each row, or reads rows that
	// it does not take. The relay's uncommitted marks are among its rows in flight.
	fewRows    = 64
	fewSkipped = 250
	fewBytes   = 256 << 10
	// longestMissRest is the most fetches that do without one after a miss.
	longestMissRest = 255
)

// shortGuess is what earlier fetches say about the next.
type shortGuess struct {
	backlog atomic.Bool
	held    atomic.Bool // some row is
	waiting atomic.Bool // some row is held or scheduled
	crowded atomic.Bool // the last rows were not few, or had a key twice
	misses  missBackoff
	listed  atomic.Pointer[controlList]
}

// controlList is the pauses and the records of branches that a transaction has listed.
type controlList struct {
	list   []storeapi.Control
	digest int64 // each controlDigest, combined by XOR
}

func (g *shortGuess) knownControls() controlList { return *cmp.Or(g.listed.Load(), &controlList{}) }

// plan returns the short read for a fetch, or nil if none is worth trying. drawn is a recent id.
func (g *shortGuess) plan(q storeapi.FetchQuery, floors *horizon.Floors, drawn int64) *shortRead {
	if single := g.planSingle(q, floors, drawn); single != nil && g.misses.allows() {
		return &shortRead{commits: true, single: single}
	}
	return g.planTransaction(q, floors)
}

func (g *shortGuess) planTransaction(q storeapi.FetchQuery, floors *horizon.Floors) *shortRead {
	behind := floors != nil && len(floors.Behind(nil)) > 0
	if isPartial(q) || g.backlog.Load() || behind {
		return nil
	}
	return &shortRead{commits: q.Peek && floors == nil && !g.held.Load()}
}

// isPartial reports whether a fetch leaves out topics, keys or lanes.
func isPartial(q storeapi.FetchQuery) bool {
	return len(q.Without)+len(q.WithoutKeys) > 0 || !hasAllLanes(q.Lanes)
}

func (g *shortGuess) planSingle(q storeapi.FetchQuery, floors *horizon.Floors, drawn int64) *singleRead {
	tooMany := len(q.Skip) > singleSkip || len(q.Without) > singleWithout
	if tooMany || g.backlog.Load() || len(q.WithoutKeys) > 0 {
		return nil
	}
	inFlight, ok := mapIDs(q.Skip, q.Probe)
	if !ok {
		return nil
	}
	r := &singleRead{inFlight: inFlight}
	switch {
	case floors != nil:
		r.scope, r.lowest, r.looksUp = aboveFloors, lowestID(q, floors), true
		if r.lowest <= drawn-freshRows { // it might pass many rows that it does not want
			return nil
		}
	case g.waiting.Load():
		r.scope, r.looksUp = readyRows, g.held.Load()
	}
	answersFullFetch := r.scope == allStates && len(q.Without) == 0
	if !q.Peek && !answersFullFetch {
		return nil
	}
	r.few = r.looksUp || r.scope == readyRows && isPartial(q)
	if r.few && (g.crowded.Load() || len(q.Skip) > fewSkipped) {
		return nil
	}
	return r
}

// lowestID returns the lowest id that a wanted or a probed row can have.
func lowestID(q storeapi.FetchQuery, floors *horizon.Floors) int64 {
	lowest := floors.High.Int() + 1
	for _, topic := range floors.Behind(q.Without) {
		lowest = min(lowest, floors.Of(topic))
	}
	if len(q.Probe) > 0 {
		lowest = min(lowest, q.Probe[0].Int())
	}
	return lowest
}

// learn is told of a fetch that has succeeded.
func (g *shortGuess) learn(f *fetch) {
	out := &f.out
	g.backlog.Store(out.More || len(out.Rows) > shortRows/2)
	if len(out.Rows)+len(out.Closed) > 0 {
		g.crowded.Store(f.q.Bytes-f.bytes > fewBytes/2 || isCrowd(out))
	}
	if f.isSingle() {
		return
	}
	g.listed.Store(&controlList{list: slices.Clone(out.Paused), digest: f.controlsDigest})
	if !f.assumesHeld() {
		g.held.Store(f.held)
	}
	waiting := f.held || out.Scheduled || out.Next > 0
	if !f.q.Peek && !waiting {
		g.waiting.Store(false)
	}
}

// isCrowd reports whether twice as many rows would not be few, or whether a key occurs twice.
func isCrowd(f *storeapi.Fetched) bool {
	if len(f.Rows)+len(f.Closed) > fewRows/2 {
		return true
	}
	keyed := slices.DeleteFunc(slices.Concat(f.Rows, f.Closed), func(r storeapi.Row) bool { return r.Key.Key == "" })
	return len(oneOfEachKey(keyed)) < len(keyed)
}

// missBackoff spaces the single statements while their answers are discarded. One miss alone causes
// no rest.
type missBackoff struct {
	mu         sync.Mutex
	rest, next int // in fetches
}

// allows counts a fetch that could be a single statement.
func (b *missBackoff) allows() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rest == 0 {
		return true
	}
	b.rest--
	return false
}

func (b *missBackoff) note(complete bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if complete {
		b.next = 0
		return
	}
	b.rest = b.next
	b.next = min(2*b.next+1, longestMissRest)
}
