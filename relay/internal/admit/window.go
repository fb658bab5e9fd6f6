package admit

import "time"

// Window limits the requests in flight to a destination that takes one event per request.
//
// It starts at one request, grows by one with each answer, and shrinks by two with each failure. An
// overloaded receiver therefore gets about as many requests at once as it can take, while failures
// of less than a third of the events leave the window open. If the retries keep failing too, fewer
// requests are no cure, and the caller counts failures as answers.
//
// Slow requests could fill a small window. So one more may start whenever none has for a while.
type Window struct {
	extra   int           // its size, less one
	latency time.Duration // roughly the median time of an answer; 0 before the first
	started time.Time
}

const (
	// The wait for one more request is at least overtakeAfter, and overtakeSilent before the first answer.
	overtakeAfter  = 250 * time.Millisecond
	overtakeSilent = time.Second

	quickAnswer = 100 * time.Millisecond
)

// NextStart returns from when another request may start, beside those in flight. single shrinks
// the window to one.
func (w *Window) NextStart(inFlight int, single bool) time.Time {
	switch {
	case inFlight == 0 || inFlight <= w.extra && !single:
		return time.Time{}
	case w.latency == 0:
		return w.started.Add(overtakeSilent)
	}
	return w.started.Add(max(overtakeAfter, 2*w.latency))
}

// Quick reports whether answers come so soon that a request which waits for one delays no pause or handoff.
func (w *Window) Quick() bool { return w.latency > 0 && w.latency < quickAnswer }

// Start is told that a request begins.
func (w *Window) Start(now time.Time) { w.started = now }

// Answered is told how long a request took. concurrency is the largest size of the window.
func (w *Window) Answered(took time.Duration, concurrency int) {
	w.extra = min(w.extra+1, concurrency-1)
	if took = max(took, time.Microsecond); w.latency == 0 {
		w.latency = min(took, overtakeSilent)
	}
	w.latency = min(max(took, w.latency*3/4), w.latency*5/4)
}

// Failed is told of a failure that too many requests may have caused.
func (w *Window) Failed() { w.extra = max(w.extra-2, 0) }

// Forget starts over after an outage.
func (w *Window) Forget() { *w = Window{} }
