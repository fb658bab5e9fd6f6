package engine

import (
	"time"

	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/dispatch"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// rerouter moves a running pump to the latest plan. It owns the progress of that move.
//
//	new plan ──► topics whose route changes are paused ──► their batches return ──► new routes
//
// The waiting rows of those topics are dropped, as for an operator's pause, and fetched again
// afterwards. No batch is cancelled, and no key is in flight on two routes at once, so no event
// is repeated or overtaken. Other topics, the lease and the store's connections are not affected.
type rerouter struct {
	share      *routing.Share
	plans      *routing.Plans
	router     *destinations.Router
	buffer     *buffer.Buffer
	poller     *poll.Poller
	breaker    *destinations.Breaker
	dispatcher *dispatch.Dispatcher
	registry   *branches.Registry
	membership *membership.Membership

	plan *routing.Plan // the latest that it has seen
}

func (r *rerouter) step(now time.Time) {
	if next := r.plans.Latest(); next != r.plan {
		r.plan = next
		r.share.Replace(next.Share)
		r.router.BeginMove(next.Routes)
		r.membership.Rerouted(now)
		r.buffer.DropWhere(func(q *buffer.Queue) bool { return q.Topic.Moving() })
	}
	if !r.router.Moving() || r.awaitsBatch() {
		return
	}
	moved, unused := r.router.EndMove()
	for _, d := range unused {
		r.breaker.Forget(d)
	}
	r.registry.Rerouted(now)
	if moved {
		r.poller.ReadAgain(cadence.Rerouted)
		r.poller.Loop.WakeBy(now)
	}
	r.plan.MarkApplied()
}

// awaitsBatch reports whether events may be in flight on a route that is being replaced.
func (r *rerouter) awaitsBatch() bool {
	return r.dispatcher.SendsForgotten() || r.dispatcher.Sends(func(it *buffer.Item) bool { return it.Queue.Topic.Moving() })
}
