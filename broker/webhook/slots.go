package webhook

import (
	"slices"
	"time"
)

// slots shares the concurrency of one host between its URLs. The caller locks it.
//
// A request cannot be taken back, so a URL that hangs keeps its slots for seconds (giveway.go).
// URLs are therefore treated by what they have shown:
//
//	standing   its last request    all such URLs together get
//	proven     was answered        every slot
//	new        -                   what proven URLs have not needed lately, at least a sixth
//	hanging    timed out           an eighth, within the share of the new ones
//
// If the host has eight slots or more, new and hanging URLs always leave one slot free, so
// that a proven URL that has been quiet need not wait for their timeouts.
//
// Each URL also has a window of its own. It starts at half the slots, grows by one with each
// answer, and falls to two when the URL hangs: one event that hangs must leave room for another
// key. While the host has other URLs in use, one URL leaves an eighth of the slots to them.
// Failures change no window, because only the relay can tell an overload from failing events.
type slots struct {
	size      int
	receivers map[string]*receiver
	pruneAt   int
	waiting   []*slot // in the order in which they came
	used      [standings]int

	// need is the most slots that proven URLs have used at once: in this period, and the last.
	need      [2]int
	needSince time.Time
	// last is the URL of the last request, and sharedAt when another one was last asked for.
	last     *receiver
	sharedAt time.Time
}

type standing int

const (
	proven standing = iota
	untried
	hanging
	standings
)

// receiver is what is known of one URL.
type receiver struct {
	standing        standing
	window          int
	inFlight, slots int       // slots counts the waiting ones too
	answered, tried time.Time // the last of each
	pause           error     // its last answer that asked for one
	pausedAt        time.Time
	slow            bool // it has answered after the least timeout
}

// slot is the place of one request.
type slot struct {
	receiver *receiver
	granted  chan struct{}
	began    time.Time // zero while it waits
	as       standing  // under which it counts
	promised bool      // another request has given way for it
}

func (s *slot) isGranted() bool {
	select {
	case <-s.granted:
		return true
	default:
		return false
	}
}

// ending is what became of a request.
type ending int

const (
	unsent ending = iota
	answered
	failed
	unanswered
)

const (
	// needPeriod is how long the need of proven URLs is remembered, at least.
	needPeriod = 10 * time.Second
	// manyReceivers is the number at which URLs that are idle and do not hang are forgotten.
	manyReceivers = 1000
)

func newSlots(size int) *slots {
	return &slots{size: size, receivers: map[string]*receiver{}, pruneAt: manyReceivers}
}

// request asks for a slot. The caller must release it, whether it was granted or not.
func (s *slots) request(url string, now time.Time) *slot {
	r := s.receivers[url]
	if r == nil {
		s.prune(now)
		r = &receiver{standing: untried, window: max(s.size/2, 1)}
		s.receivers[url] = r
	}
	if s.last != nil && s.last != r {
		s.sharedAt = now
	}
	s.last = r
	r.slots++
	asked := &slot{receiver: r, granted: make(chan struct{})}
	s.waiting = append(s.waiting, asked)
	s.grant(now)
	return asked
}

func (s *slots) release(done *slot, how ending, now time.Time) {
	r := done.receiver
	if r.slots--; done.began.IsZero() {
		s.waiting = slices.DeleteFunc(s.waiting, func(w *slot) bool { return w == done })
		return
	}
	s.noteNeed(now)
	s.used[done.as]--
	switch r.inFlight--; {
	case how == answered:
		r.standing, r.answered, r.window = proven, now, min(r.window+1, s.size)
	case how == failed:
		r.standing = min(r.standing, untried)
	case how == unanswered && r.answered.Before(done.began): // otherwise only this event hangs
		r.standing, r.window = hanging, 2
	}
	s.grant(now)
}

// grant hands out the free slots. Hanging URLs and the further requests of new ones come last,
// the URL that was tried longest ago first.
func (s *slots) grant(now time.Time) {
	for s.used[proven]+s.used[untried]+s.used[hanging] < s.size {
		best := -1
		for i, w := range s.waiting {
			if !s.admits(w.receiver, now) {
				continue
			}
			if w.receiver.standing == proven || w.receiver.standing == untried && w.receiver.inFlight == 0 {
				best = i
				break
			}
			if best < 0 || w.receiver.tried.Before(s.waiting[best].receiver.tried) {
				best = i
			}
		}
		if best < 0 {
			return
		}
		w := s.waiting[best]
		s.waiting = slices.Delete(s.waiting, best, best+1)
		w.began, w.as, w.receiver.tried = now, w.receiver.standing, now
		w.receiver.inFlight++
		s.used[w.as]++
		s.noteNeed(now)
		close(w.granted)
	}
}

func (s *slots) admits(r *receiver, now time.Time) bool {
	window, least := r.window, max(min(s.size/4, 2), 1)
	if now.Sub(s.sharedAt) < time.Minute {
		window = min(window, max(s.size-(s.size+7)/8, 1))
	}
	if r.inFlight >= window || r.standing == hanging && s.used[hanging] >= max(s.size/8, least) {
		return false
	}
	reserved := min(s.size/8, 1) // for a proven URL that has been quiet
	if now.Sub(s.needSince) < 2*needPeriod {
		reserved = max(reserved, 2*s.need[0], 2*s.need[1]) // room to grow
	}
	return r.standing == proven || s.used[untried]+s.used[hanging] < max(s.size-reserved, s.size/6, least)
}

func (s *slots) noteNeed(now time.Time) {
	if age := now.Sub(s.needSince); age >= 2*needPeriod {
		s.need, s.needSince = [2]int{}, now
	} else if age >= needPeriod {
		s.need, s.needSince = [2]int{0, s.need[0]}, now
	}
	s.need[0] = max(s.need[0], s.used[proven])
}

func (s *slots) prune(now time.Time) {
	if len(s.receivers) < s.pruneAt {
		return
	}
	for url, r := range s.receivers {
		if r.slots == 0 && now.Sub(r.tried) > time.Minute && (r.standing != hanging || now.Sub(r.tried) > time.Hour) {
			delete(s.receivers, url)
		}
	}
	s.pruneAt = max(2*len(s.receivers), manyReceivers)
}
