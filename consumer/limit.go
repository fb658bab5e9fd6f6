package consumer

import "context"

// Limit bounds how many transactions several consumers have open together. Give the same
// Limit to each of them in [Config].
type Limit struct{ slots chan struct{} }

// NewLimit returns a limit of n transactions, or of one if n is less than 1.
func NewLimit(n int) *Limit { return &Limit{make(chan struct{}, max(n, 1))} }

// places bounds how many handlers run at once.
type places struct {
	taken chan struct{} // a token for each
	// gathering is held by the job that collects all places: two with half of them each would
	// wait for ever.
	gathering chan struct{}
}

func newPlaces(n int) places { return places{make(chan struct{}, n), make(chan struct{}, 1)} }

// enter waits for a place, or for all if j is suspected of a crash, and returns how many it
// took: none for a message that must not begin.
func (p places) enter(stop context.Context, j *job) int {
	want := 1
	if j.crashes > 0 {
		if !take(stop, j.Lost, p.gathering) {
			return 0
		}
		defer func() { <-p.gathering }()
		want = cap(p.taken)
	}
	for have := range want {
		if !take(stop, j.Lost, p.taken) {
			p.leave(have)
			return 0
		}
	}
	return want
}

func (p places) leave(n int) {
	for range n {
		<-p.taken
	}
}

func take(stop context.Context, lost <-chan struct{}, tokens chan struct{}) bool {
	select {
	case tokens <- struct{}{}:
	case <-stop.Done():
		return false
	case <-lost:
		return false
	}
	select { // both may have been ready
	case <-stop.Done():
	case <-lost:
	default:
		return true
	}
	<-tokens
	return false
}
