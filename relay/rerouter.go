package relay

import (
	"slices"
	"time"
)

// rerouter moves a running pump to the latest plan. It owns the progress of that move.
//
//	new plan ──► topics whose route changes are paused ──► their batches return ──► new routes
//
// The waiting rows of those topics are dropped, as for an operator's pause, and fetched again
// afterwards. No batch is cancelled, and no key is in flight on two routes at once, so no event
// is repeated or overtaken. Other topics, the lease and the store's connections are not affected.
type rerouter struct {
	*env
	plans      *plans
	router     *router
	buffer     *buffer
	changes    *changes
	breaker    *breaker
	dispatcher *dispatcher
	records    *records
	membership *membership
	readAgain  func(now time.Time)

	plan *plan // the latest that it has seen
}

func (r *rerouter) step(now time.Time) {
	if next := r.plans.latest.Load(); next != r.plan {
		r.plan = next
		r.share.replace(next.share)
		r.router.beginMove(next.routes)
		r.membership.rerouted(now)
		r.buffer.dropWhere(func(q *queue) bool { return q.topic.moving })
	}
	if !r.router.moving || r.awaitsBatch() {
		return
	}
	moved, unused := r.router.endMove()
	for _, d := range unused {
		r.breaker.forget(d)
	}
	if r.records.rerouted(now); moved {
		r.changes.gap()
		r.readAgain(now)
		r.loop.wakeBy(now)
	}
	r.plan.markApplied()
}

// awaitsBatch reports whether events may be in flight on a route that is being replaced.
func (r *rerouter) awaitsBatch() bool {
	for b := range r.dispatcher.inFlight {
		if slices.ContainsFunc(b.items, func(it *item) bool { return it.queue.topic.moving }) {
			return true
		}
	}
	return r.dispatcher.forgotten > 0
}
