package engine

import (
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/dispatch"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/spec"
)

// pauseAck owns what this relay's lease says about pauses, which "postrider pause" waits for
// (internal/operate/pause_confirm.go).
//
// No batch with a paused event begins once the pause has been read. A batch that began before may
// still be sending, so a pause is confirmed only after those have returned. That costs one early
// renewal for each change of the pauses.
type pauseAck struct {
	*env.Env
	pauses     *destinations.Pauses
	shared     *publish.SharedPauses
	router     *destinations.Router
	dispatcher *dispatch.Dispatcher
	membership *membership.Membership

	obeyed  *selfreport.Obeyed
	version int // of the pauses that obeyed describes
}

// step needs no timer, because a step follows each read, each batch and each renewal.
func (o *pauseAck) step(now time.Time) {
	if !o.reads() && !o.Loop.Stopping {
		o.shared.Forget()
	}
	if o.version == o.pauses.Version || o.dispatcher.Sends(o.paused) || o.shared.Sends(o.pauses.Holds) {
		return
	}
	all := make([]selfreport.Pause, 0, len(o.pauses.Active))
	for p, since := range o.pauses.Active {
		known := p.Kind == "destination" && o.router.HasDestination(p.Name)
		all = append(all, selfreport.Pause{Kind: p.Kind, Name: p.Name, Since: since, OfDestination: known})
	}
	o.obeyed, o.version = selfreport.Obey(all), o.pauses.Version
	if len(all) > 0 { // nobody waits for the end of a pause
		o.membership.RenewSoon()
		o.Loop.WakeBy(now)
	}
}

// reads reports whether this relay will learn of a new pause.
func (o *pauseAck) reads() bool {
	if o.DB.Claim == spec.ClaimCompeting {
		return !o.membership.KeptOut() && !o.membership.Balancer.StandsBy()
	}
	return o.membership.Serves()
}

func (o *pauseAck) paused(it *state.Item) bool {
	return o.pauses.Topic(it.Queue.Topic) || o.pauses.Destination(it.Dest)
}
