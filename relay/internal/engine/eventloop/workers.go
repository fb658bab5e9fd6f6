package eventloop

import "sync/atomic"

// workers run the loop's work in flight. A few goroutines stay for the next piece of work,
// because a new one has to grow its stack several times for a query.
type workers struct {
	next      chan func() (then func())
	idle      atomic.Int32
	done      chan<- func()
	abandoned <-chan struct{} // results are no longer awaited
	ended     <-chan struct{} // no more work is expected
}

// idleWorkers is enough for a handler with 32 places, each with a call and one that waits.
const idleWorkers = 64

func newWorkers(done chan<- func(), abandoned, ended <-chan struct{}) *workers {
	return &workers{next: make(chan func() func()), done: done, abandoned: abandoned, ended: ended}
}

func (w *workers) run(work func() (then func())) {
	for ; work != nil; work = w.await() {
		select {
		case w.done <- work():
		case <-w.abandoned:
		}
	}
}

// await returns the next work, or nil if the goroutine should end.
func (w *workers) await() func() (then func()) {
	defer w.idle.Add(-1)
	if w.idle.Add(1) > idleWorkers {
		return nil
	}
	select {
	case work := <-w.next:
		return work
	case <-w.ended:
		return nil
	}
}
