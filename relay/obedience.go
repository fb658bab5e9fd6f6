package relay

import (
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// obedience owns what this relay's lease says about pauses, which "postrider pause" waits for
// (internal/operate/pause_confirm.go).
//
// No batch with a paused event begins once the pause has been read. A batch that began before may
// still be sending, so a pause is confirmed only after those have returned. That costs one early
// renewal for each change of the pauses.
type obedience struct {
	*env
	pauses     *pauses
	shared     *sharedPauses
	router     *router
	dispatcher *dispatcher
	membership *membership

	obeyed  *selfreport.Obeyed
	version int // of the pauses that obeyed describes
}

// step needs no timer, because a step follows each read, each batch and each renewal.
func (o *obedience) step(now time.Time) {
	if !o.reads() && !o.loop.stopping {
		o.shared.forget()
	}
	if o.version == o.pauses.version || o.dispatcher.sends(o.paused) || o.shared.sends(o.pauses.holds) {
		return
	}
	all := make([]selfreport.Pause, 0, len(o.pauses.active))
	for p, since := range o.pauses.active {
		known := p.kind == "destination" && o.router.hasDestination(p.name)
		all = append(all, selfreport.Pause{Kind: p.kind, Name: p.name, Since: since, OfDestination: known})
	}
	o.obeyed, o.version = selfreport.Obey(all), o.pauses.version
	if len(all) > 0 { // nobody waits for the end of a pause
		o.membership.renewSoon()
		o.loop.wakeBy(now)
	}
}

// reads reports whether this relay will learn of a new pause.
func (o *obedience) reads() bool {
	if o.db.Claim == ClaimCompeting {
		return !o.membership.keptOut() && !o.membership.balancer.standsBy()
	}
	return o.membership.serves()
}

func (o *obedience) paused(it *item) bool {
	return o.pauses.topic(it.queue.topic) || o.pauses.destination(it.dest)
}
