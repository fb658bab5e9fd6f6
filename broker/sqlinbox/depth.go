package sqlinbox

import (
	"sync"
	"time"
)

const (
	// A pipeline may hold one event for each eventWait of the round trip, up to maxDepth.
	eventWait = 500 * time.Microsecond
	maxDepth  = 16
	// timeoutRest is how long events go alone after a timeout. The relay limits its retries to a share
	// of the events in flight, so with pipelines, retries that hang could take every connection.
	timeoutRest = time.Minute
)

// depth learns how many events a pipeline should hold. It grows by one with each pipeline that
// was quick, and halves with each that was not, so the events of a slow function do not queue up.
type depth struct {
	mu      sync.Mutex
	extra   int // the events behind the first
	restsTo time.Time
}

// get returns 0 if pipelines do not pay.
// That is the case below a round trip of 1 ms, which has room for only one event.
func (d *depth) get(roundTrip time.Duration) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	most := int(roundTrip / eventWait)
	if most < 2 || time.Now().Before(d.restsTo) {
		return 0
	}
	return min(1+d.extra, most)
}

func (d *depth) learn(quick bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if quick {
		d.extra = min(d.extra+1, maxDepth-1)
	} else {
		d.extra /= 2
	}
}

func (d *depth) rest() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.extra, d.restsTo = 0, time.Now().Add(timeoutRest)
}
