package dispatch

import (
	"math"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Batcher forms batches from the buffer. It keeps nothing from one batch to the next.
//
// A batch takes rows from the queues of several keys. While it is in flight, no other batch
// contains one of those keys. That alone keeps each key in order. A batch for a [Queuer] holds one
// event, so that each result frees its key and its slot at once.
type Batcher struct {
	*env.Env
	Membership *membership.Membership
	Buffer     *buffer.Buffer
	Rotation   *buffer.Rotation
	Breaker    *destinations.Breaker
	Throttle   *destinations.Throttle
	SlowStart  *settle.SlowStart

	Taken state.EventSet // of the batch that is being formed
}

const (
	// batchesPerOutlet keeps one batch of first attempts in flight while the next is being formed.
	batchesPerOutlet = 2
	maxEventsPerKey  = 512
)

// Form makes a batch from what waits at an outlet. The batch may be empty.
func (s *Batcher) Form(o *state.Outlet, now time.Time) *state.Batch {
	b := &state.Batch{Outlet: o, Began: s.Breaker.Calls, Term: s.Membership.Term}
	limit := s.Throttle.Limit.BatchSize(s.DB.Batch, o.Took)
	for range len(o.Waiting) {
		d := s.Rotation.Next(o)
		if !s.Rotation.Pauses.Blocks(d) {
			s.fill(b, d, limit-len(b.Items), now)
		}
		s.Rotation.Add(d)
		if len(b.Items) >= limit || len(b.Items) > 0 && (b.Closed() || !destinations.Mixes(o.Broker)) {
			break
		}
	}
	for _, it := range b.Items { // clear would cost as much as the largest batch so far
		delete(s.Taken, state.NameOf(it))
	}
	return b
}

// fill adds up to n events of a destination to a batch: retries if it is their turn, and
// otherwise first attempts.
func (s *Batcher) fill(b *state.Batch, d *state.Destination, n int, now time.Time) {
	most, ramping := s.SlowStart.Limit(d)
	mark := most == 1 || ramping && s.SlowStart.IsHandler(d)
	oneAtATime := ramping || d.IsHalfOpen() || d.Sizer.Size() < batchesPerOutlet && !d.Outlet.PerEvent()
	retryLimit := d.Pace.Limit(d.Outlet.Concurrency, d.Sizer.Events(), d.Contended(now))
	first, retries := s.room(d, oneAtATime, retryLimit, now)
	if n = min(n, most, d.Sizer.Events()); d.IsHalfOpen() || d.Outlet.PerEvent() {
		n = min(n, 1)
	}
	before := len(b.Items)
	// Where both kinds may be waiting for the same place, they take turns.
	scarce := oneAtATime || d.Outlet.PerEvent() && d.Load.Batches < 2*retryLimit
	yield := scarce && len(d.Ready) > 0 && (d.Load.RetriedLast || d.IsHalfOpen())
	if retries && before == 0 && !yield {
		if s.takeFrom(b, d, true, min(n, retryLimit), mark); len(b.Items) > 0 {
			b.Retries = retryLimit
		}
	}
	if first && b.Retries == 0 {
		s.takeFrom(b, d, false, n, mark)
	}
	if len(b.Items) > before {
		b.Dests, b.Probe = append(b.Dests, d), b.Probe || d.IsHalfOpen()
	}
}

// room reports whether a destination may get a batch of first attempts now, and whether one of retries.
func (s *Batcher) room(d *state.Destination, oneAtATime bool, retryLimit int, now time.Time) (first, retries bool) {
	switch {
	case d.Outlet.PerEvent():
		at, ok := d.NextRequest(oneAtATime)
		first = ok && s.Loop.Reached(at, now)
		return first, first && d.Load.Retries < retryLimit
	case oneAtATime && d.Load.Batches > 0:
		return false, false
	}
	return d.Outlet.Batches-d.Outlet.Retries < batchesPerOutlet, d.Load.Retries == 0
}

// takeFrom takes a share from each key of a line, so that a key with many events does not
// delay the others. mark says that the event must get a crash marker.
func (s *Batcher) takeFrom(b *state.Batch, d *state.Destination, retries bool, n int, mark bool) {
	share := min(max(n/max(len(d.Line(retries)), 1), 1), maxEventsPerKey)
	if retries {
		share = 1 // the next event of the key is a first attempt
	}
	end := len(b.Items) + n
	for at := 0; len(b.Items) < end && at < len(d.Line(retries)); {
		if d.IsHalfOpen() {
			at = nextProbe(d, retries)
		}
		q := d.Line(retries)[at]
		var alone, marked bool
		if len(q.Waiting) > 0 {
			head := q.Waiting[0]
			marked = needsMarker(d, &head.Row, mark)
			alone = marked || s.Taken[state.NameOf(head)] || retries && head.Standing().Alone
		}
		switch {
		case !alone:
			s.take(b, d, retries, at, min(share, end-len(b.Items)))
		case len(b.Items) == 0 && s.admitted(q.Waiting[0]):
			if s.take(b, d, retries, at, 1); len(b.Items) > 0 {
				b.Marked = marked
				return
			}
		case d.IsHalfOpen():
			return // this probe waits for the destination's next turn
		default:
			at++
		}
	}
}

// admitted reports whether the judge lets an event be sent now. If not, the loop wakes when it must.
func (s *Batcher) admitted(it *state.Item) bool {
	ok, latest := it.Dest.Judge.Admit(it.EventRef(), time.Now())
	if !ok {
		s.Loop.WakeBy(latest)
	}
	return ok
}

func (s *Batcher) take(b *state.Batch, d *state.Destination, retries bool, at, n int) {
	keyed := d.Line(retries)[at].Key.Key != "" // events without a key wait for no other
	if keyed {
		n = min(n, d.Sizer.EventsPerKey())
	}
	taken := s.Buffer.Take(d, retries, at, n, s.Taken)
	if keyed {
		b.Turns = max(b.Turns, len(taken))
	}
	b.Items = append(b.Items, taken...)
	clear(taken) // the queue's array would keep these rows alive, and all that were fetched with them
}

// needsMarker reports whether a row goes through the slow start's crash marker. A probe does not,
// unless it is to be blocked: probes follow a schedule, which a crash loop can meet each time.
func needsMarker(d *state.Destination, r *driver.Row, ramping bool) bool {
	if d.IsHalfOpen() {
		return state.CrashMarkerOf(r).Sudden() >= state.SuspectAfter
	}
	return ramping || state.HasCrashMarker(r)
}

// nextProbe chooses the ready queue with which to probe a destination.
func nextProbe(d *state.Destination, retries bool) int {
	if !retries {
		return d.Judge.PickProbe(len(d.Ready))
	}
	best, least := 0, uint64(math.MaxUint64)
	for i, q := range d.Retries {
		if len(q.Waiting) == 0 {
			return i
		}
		if rank := q.Waiting[0].Standing().Rank; rank <= least {
			best, least = i, rank
		}
	}
	return best
}
