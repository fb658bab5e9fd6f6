package admit

import "time"

// Window limits the requests in flight to a destination that takes one event per request.
//
// It starts at one request, grows by one with each answer, and shrinks by two with each failure. An
// overloaded receiver therefore gets about as many requests at once as it can take, while failures
// of less than a third of the events leave the window open. If the retries keep failing too, fewer
// requests are no cure, and the caller counts failures as answers.
//
// Nor do they cure the failures of requests that were sent one at a time, as with a broken instance
// behind a load balancer. If those are frequent, each failure shrinks the window by less, so that it
// stays open until the odds of a failure are up to four times theirs. To learn that soon, a window that
// has shrunk to one stays there for one more answer.
//
// Slow requests could fill a small window. So one more may start whenever none has for a while,
// and the requests that it overtakes no longer count.
type Window struct {
	extra   float64       // its size, less one; at -1 the size is one too, and stays so after the next answer
	latency time.Duration // roughly the median time of an answer; 0 before the first
	started time.Time
	slow    int // the requests in flight that were overtaken

	single bool // the last request started while its size was one
	// failingSingly is the moving share of failures among the requests that started at that size.
	failingSingly float64
	answers       int // since the last failure
}

const (
	// The wait for one more request is at least overtakeAfter, and overtakeSilent before the first answer.
	overtakeAfter  = 250 * time.Millisecond
	overtakeSilent = time.Second

	quickAnswer = 100 * time.Millisecond

	// A failure shrinks the window by at most usualShrink, and at least by leastShrink. A rate limit
	// refuses single requests too, so with a lower leastShrink such a receiver would get more that it must refuse.
	usualShrink, leastShrink = 2, 2.0 / 3
	failingWeight            = 1.0 / 4
	// After calmRun answers in a row, failures are no longer frequent.
	calmRun = 16
)

// NextStart returns from when another request may start, beside those in flight. single shrinks
// the window to one.
func (w *Window) NextStart(inFlight int, single bool) time.Time {
	switch {
	case inFlight == 0 || inFlight <= w.slow+int(max(w.extra, 0)) && !single:
		return time.Time{}
	case w.latency == 0:
		return w.started.Add(overtakeSilent)
	}
	return w.started.Add(max(overtakeAfter, 2*w.latency))
}

// Quick reports whether answers come so soon that a request which waits for one delays no pause or handoff.
func (w *Window) Quick() bool { return w.latency > 0 && w.latency < quickAnswer }

// Start is told that a request begins beside those in flight.
func (w *Window) Start(inFlight int, now time.Time) {
	if w.slow > inFlight || now.Sub(w.started) >= max(overtakeAfter, 2*w.latency) {
		w.slow = inFlight
	}
	w.started, w.single = now, w.extra < 1
}

// End is told how long a request took, whatever its result.
func (w *Window) End(took time.Duration) {
	if took >= overtakeAfter {
		w.slow = max(w.slow-1, 0)
	}
}

// Answered is told how long a request took. concurrency is the largest size of the window.
func (w *Window) Answered(took time.Duration, concurrency int) {
	w.count(0)
	// No request is single while the window stays open, so the evidence must end with the failures.
	if w.answers++; w.answers >= calmRun {
		w.failingSingly = 0
	}
	w.extra = min(w.extra+1, float64(concurrency-1))
	if took = max(took, time.Microsecond); w.latency == 0 {
		w.latency = min(took, overtakeSilent)
	}
	w.latency = min(max(took, w.latency*3/4), w.latency*5/4)
}

// Failed is told of a failure that too many requests may have caused.
func (w *Window) Failed() {
	w.count(1)
	w.answers = 0
	odds := w.failingSingly / (1 - w.failingSingly)
	w.extra = max(w.extra-min(max(1/(4*odds), leastShrink), usualShrink), -1)
}

// count takes 1 for a failure and 0 for an answer.
func (w *Window) count(failed float64) {
	if w.single {
		w.failingSingly += failingWeight * (failed - w.failingSingly)
	}
}

// Forget starts over after an outage.
func (w *Window) Forget() { *w = Window{} }
