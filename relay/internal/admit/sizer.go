package admit

import (
	"cmp"
	"time"
)

// Sizer learns how many events a batch to one destination may hold.
//
// A batch starts with one event and doubles while the destination answers, up to what the measured
// rate sends in a second, or in half the publish timeout. So a batch to a slow destination does not
// time out with most of its events unsent, and a destination that recovers is not flooded.
type Sizer struct {
	size    int           // events of the next batch
	rate    float64       // events a second, apart from the latency
	latency time.Duration // the time that any batch takes
	span    span
	turn    time.Duration // the time that one more event of the same key takes
	turns   int           // events of one key in the next batch
	fitting int           // events whose resolved payloads fit in memory; 0 if not known
	failed  int           // the size at the last failure; 0 if there was none
}

const (
	maxBatchSize = 8192
	// batchSpan bounds the time of a batch, because a new key waits for those in flight. A distant
	// destination gets spanLatencies times its latency, so that most of that time is the events'.
	batchSpan     = time.Second
	spanLatencies = 4
)

// Size is the learned size of a batch. It is 0 until the destination has answered.
func (s *Sizer) Size() int { return s.size }

// Events returns the most events for the next batch.
func (s *Sizer) Events() int {
	if s.fitting > 0 {
		return max(min(s.size, s.fitting), 1)
	}
	return max(s.size, 1)
}

// EventsPerKey returns the most events of one key for the next batch.
func (s *Sizer) EventsPerKey() int { return max(s.turns, 1) }

// Limit sets how many events fit in memory.
func (s *Sizer) Limit(events int) { s.fitting = events }

// Forget discards the measurements after a failure.
func (s *Sizer) Forget() { *s = Sizer{fitting: s.fitting, failed: cmp.Or(s.size, s.failed)} }

// Restart makes the next batch hold one event.
func (s *Sizer) Restart() { s.size = 1 }

// Learn is told how many events of a batch were accepted or refused. Its longest key had turns events.
//
// A batch takes a fixed latency plus a time for each event, and only the second says how
// many more events would fit. Otherwise a destination that needs a second for any answer
// would get one event per batch forever.
//
// The events of one key may each wait for the acknowledgement of the one before. A batch
// then lasts as long as its longest key, so that limit is learned separately.
func (s *Sizer) Learn(events, turns int, took, timeout time.Duration) {
	took = max(took, time.Microsecond)
	s.latency += s.latency / 64 // the destination may have become slower
	if s.latency == 0 || took < s.latency {
		s.latency = took
	}
	span := min(timeout/2, s.span.next(events, took))
	if turns > 0 {
		turn := max(took/time.Duration(turns), time.Microsecond)
		s.turn = max(turn, s.turn-(s.turn-turn)/4)
		s.turns = min(2*max(s.turns, 1), max(int(span/s.turn), 1))
	}
	rate := float64(events) / max(took-s.latency, took/16).Seconds()
	if s.rate == 0 || rate < s.rate { // believed at once, because a batch that is too large times out
		s.rate = rate
	}
	s.rate = 0.7*s.rate + 0.3*rate
	left := max(span-s.latency, span/8)
	s.size = max(1, min(2*max(s.size, 1), 1+int(s.rate*left.Seconds()), maxBatchSize))
}

// span learns how long a batch should last.
type span struct {
	quickest time.Duration
	overlong int // the most events in the present run of batches that have lasted longer
}

func (s *span) next(events int, took time.Duration) time.Duration {
	s.quickest = min(cmp.Or(s.quickest, took), took)
	switch {
	case took <= s.length():
		s.overlong = 0
	case events <= (s.overlong+1)/2: // half the events are no quicker, so the latency has grown
		s.quickest, s.overlong = took, 0
	default:
		s.overlong = max(s.overlong, events)
	}
	return s.length()
}

func (s *span) length() time.Duration { return max(batchSpan, spanLatencies*s.quickest) }

const (
	// atomicStart is so few events that they add little to the time of a transaction.
	atomicStart = 256
	// atomicGrowth is how fast larger batches grow at most.
	atomicGrowth = 64
)

// LearnAtomic is Learn for a batch that is one transaction. Its time is mostly round trips and waits,
// so a slow one is no reason for a smaller one. The size starts at atomicStart, or at a quarter of
// one that has failed. It then grows by what would fit even if all of that time were the events'.
func (s *Sizer) LearnAtomic(events int, took, timeout time.Duration) {
	fits := min(0.8*timeout.Seconds()/max(took, time.Microsecond).Seconds(), atomicGrowth)
	start := atomicStart
	if s.failed > 0 {
		start = min(start, s.failed/4)
	}
	s.size = min(max(s.size, start, 1+int(fits*float64(events))), maxBatchSize)
	s.turns = s.size
}

// Splitter limits the calls of a competing claim, which has no [Sizer], after a call that one of its
// events may have crashed. Smaller calls find that event.
type Splitter struct {
	most int // 0 for no limit
}

const splitFactor = 8

// Full reports whether a call may hold no more than these events.
func (s *Splitter) Full(events int) bool { return s.most > 0 && events >= s.most }

// Crashed is told of such a call.
func (s *Splitter) Crashed(events int) {
	if events > 1 {
		s.most = max(events/splitFactor, 1)
	}
}

// Forget is told that no call has crashed the destination after all.
func (s *Splitter) Forget() { s.most = 0 }

// Answered is told of a call in which an event was accepted.
func (s *Splitter) Answered() {
	if s.most > 0 {
		s.most += 1 + s.most/splitFactor
	}
	if s.most > maxBatchSize {
		s.most = 0
	}
}
