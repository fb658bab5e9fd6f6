package relay

import (
	"context"
	"time"
)

// dispatcher forms batches from the buffer and sends them. It owns the batches in flight.
//
// A batch takes rows from the queues of several keys. While it is in flight, no other batch
// contains one of those keys. That alone keeps each key in order.
type dispatcher struct {
	*env
	membership *membership
	buffer     *buffer
	rotation   *rotation
	breaker    *breaker
	evictor    *evictor
	throttle   *throttle
	slowStart  *slowStart
	publisher  *publisher
	recorder   *recorder
	settler    *settler

	inFlight map[*batch]time.Time // when each was sent
}

// load is the dispatcher's part of a destination.
type load struct {
	batches int       // in flight
	solos   int       // those of them that hold one suspect
	moved   time.Time // when a batch last returned, or began after none
}

// outletLoad is the dispatcher's part of an outlet.
type outletLoad struct {
	batches int
	took    time.Duration // its last batch
}

// batch is one call of Broker.Publish.
type batch struct {
	outlet     *outlet
	items      []*item
	failSeq    uint64      // the breaker's, at its start
	resolution *resolution // nil if the payloads are those of the rows

	dests   []*destination
	turns   int    // the events of the key that has the most
	solo    bool   // it holds one suspect and nothing else
	term    uint64 // of the lease
	marking bool   // it waits for its crash marker to commit
}

const (
	// batchesPerOutlet keeps one batch in flight while the next is being formed.
	batchesPerOutlet = 2
	maxBatches       = 256
	maxEventsPerKey  = 512
)

// reset withdraws the batches that wait for a crash marker, because the settler forgets those.
func (s *dispatcher) reset() {
	for b := range s.inFlight {
		if b.marking {
			s.returned(b)
		}
	}
}

// step sends as many batches as may be in flight.
func (s *dispatcher) step(now time.Time) {
	if s.loop.stopping || !s.membership.serves() || !s.throttle.admitsBatch(now) || !s.membership.mayPublish(now) {
		return
	}
	s.rotation.round(func(o *outlet) {
		for s.admits(o, now) {
			b := s.form(o)
			if len(b.items) == 0 {
				return
			}
			s.throttle.book(len(b.items), now)
			s.start(b)
		}
	})
}

func (s *dispatcher) admits(o *outlet, now time.Time) bool {
	return s.throttle.admitsBatch(now) && o.batches < batchesPerOutlet && len(s.inFlight) < maxBatches &&
		(!s.slowStart.active() || len(s.inFlight) == 0 && s.settler.idle()) &&
		(o.query == "" || s.buffer.canResolve())
}

// form makes a batch from what waits at an outlet. The batch may be empty.
func (s *dispatcher) form(o *outlet) *batch {
	b := &batch{outlet: o, failSeq: s.breaker.failSeq, term: s.membership.term}
	limit := s.throttle.limit.batchSize(s.slowStart.limit(s.db.Batch), o.took)
	for range len(o.waiting) {
		d := s.rotation.next(o)
		if !s.rotation.pauses.blocks(d) {
			s.fill(b, d, limit-len(b.items))
		}
		s.rotation.add(d)
		if b.solo || len(b.items) >= limit || len(b.items) > 0 && !mixes(o.broker) {
			break
		}
	}
	return b
}

// fill adds up to n events of a destination to a batch. It takes a share from each key, so
// that a key with many events does not delay the others.
func (s *dispatcher) fill(b *batch, d *destination, n int) {
	if d.batches > 0 && (d.isHalfOpen() || d.sizer.size < batchesPerOutlet) {
		return // probes and first batches go one at a time
	}
	if n = min(n, d.sizer.events()); d.isHalfOpen() {
		n = min(n, 1)
	}
	share := min(max(n/max(len(d.ready), 1), 1), maxEventsPerKey)
	before := len(b.items)
	for at := 0; !b.solo && len(b.items)-before < n && at < len(d.ready); {
		if d.isHalfOpen() {
			at = nextProbe(d)
		}
		// Suspects go alone and one at a time, so that they leave a batch to the other keys
		// even if each uses up the publish timeout.
		switch {
		case !suspected(d, at):
			s.take(b, d, at, min(share, n-(len(b.items)-before)))
		case len(b.items) == 0 && d.solos == 0:
			s.take(b, d, at, 1)
			b.solo = true
			d.solos++
		case d.isHalfOpen():
			at = len(d.ready) // this probe waits for the destination's next turn
		default:
			at++
		}
	}
	if len(b.items) > before {
		if d.batches++; d.batches == 1 {
			d.moved = time.Now()
		}
		b.dests = append(b.dests, d)
	}
}

func (s *dispatcher) take(b *batch, d *destination, at, n int) {
	keyed := d.ready[at].key.Key != "" // events without a key wait for no other
	if keyed {
		n = min(n, d.sizer.eventsPerKey())
	}
	taken := s.buffer.take(d, at, n)
	if keyed {
		b.turns = max(b.turns, len(taken))
	}
	b.items = append(b.items, taken...)
}

// suspected reports whether the next event of a ready queue belongs to a suspect.
func suspected(d *destination, at int) bool {
	waiting := d.ready[at].waiting
	return len(d.suspects) > 0 && len(waiting) > 0 && d.suspects[waiting[0].suspectKey()] != nil
}

// nextProbe chooses the ready queue with which to probe a destination. It prefers the
// youngest key that has not failed, because what cannot be sent grows old. The last probe of
// a round is the oldest suspect.
func nextProbe(d *destination) int {
	last := len(d.ready) - 1
	for i := range d.ready {
		if d.probes <= 1 && suspected(d, i) {
			return i
		}
		if d.probes > 1 && !suspected(d, last-i) {
			return last - i
		}
	}
	return last
}

func (s *dispatcher) start(b *batch) {
	b.outlet.batches++
	s.inFlight[b] = time.Now()
	if s.publisher.prepare(b); b.resolution != nil {
		s.buffer.reserve(1)
	}
	if s.slowStart.alone() {
		s.sendAlone(b)
		return
	}
	s.send(b)
}

// send publishes a batch in its own goroutine, so that encoding does not delay the loop.
func (s *dispatcher) send(b *batch) {
	parent, epoch := s.loop.publishCtx, s.loop.resetEpoch
	s.loop.spawn(func() func() {
		began := time.Now()
		ctx, cancel := context.WithTimeout(parent, s.cfg.PublishTimeout)
		defer cancel()
		errs := s.publisher.publish(ctx, b)
		took := time.Since(began)
		return func() {
			b.outlet.took = took
			if s.returned(b); s.loop.resetEpoch == epoch {
				s.recorder.record(b, errs, took)
			}
		}
	})
}

// sendAlone sends a batch of one event after its crash marker has committed (slowstart.go).
func (s *dispatcher) sendAlone(b *batch) {
	it := b.items[0]
	withdraw := func() {
		s.returned(b)
		s.buffer.returned(it.queue, 1)
	}
	crashes := crashesAlone(it.row.LastError)
	if crashes >= suspectAfter {
		withdraw()
		s.recorder.blockSuspect(it, crashes)
		return
	}
	it.alone, b.marking = true, true
	s.settler.mark(nil, lastError(it, crashMarker(crashes+1)), func() {
		now, sameLease := time.Now(), b.term == s.membership.term // the commit may have outlasted the lease
		b.marking = false
		if !s.loop.stopping && sameLease && s.membership.mayPublish(now) && s.membership.ownsRow(&it.row) {
			s.inFlight[b] = now
			s.send(b)
			return
		}
		withdraw()
		if sameLease {
			s.settler.mark(nil, lastError(it, it.row.LastError), nil)
		}
		s.buffer.drop(it.queue, b.items)
	})
}

// returned records that a batch is no longer in flight.
func (s *dispatcher) returned(b *batch) {
	b.outlet.batches--
	delete(s.inFlight, b)
	if b.resolution != nil {
		s.buffer.reserve(-1)
	}
	now := time.Now()
	for _, d := range b.dests {
		d.batches--
		d.moved = now
		s.evictor.readmit(d, now)
		if b.solo {
			d.solos--
		}
	}
}

// overdue reports whether a batch has not returned long after its context ended. Its keys
// are stuck here, so the relay stops renewing its lease.
func (s *dispatcher) overdue(now time.Time) bool {
	for _, sent := range s.inFlight {
		if now.Sub(sent) > 3*s.cfg.PublishTimeout {
			return true
		}
	}
	return false
}
