package relay

import (
	"maps"
	"slices"
)

// beginMove pauses the topics that have another route in next (rerouter.go).
func (r *router) beginMove(next []*route) {
	r.next, r.moving = next, true
	for _, t := range r.topics {
		t.moving = r.moves(t)
	}
}

func (r *router) moves(t *topic) bool {
	return t.moving || r.moving && r.match(r.next, t) != t.route
}

// endMove puts the next routes in force, and reports whether any topic has moved. It removes and
// returns the destinations that only such topics used. Nothing would probe them again, so an
// outage there would be reported forever.
func (r *router) endMove() (moved bool, unused []*destination) {
	fixed, outlets := map[*destination]bool{}, map[*outlet]bool{}
	for name, t := range r.topics {
		if t.moving {
			moved = true
			delete(r.topics, name)
		} else {
			fixed[t.dest] = true
		}
	}
	for id, d := range r.destinations {
		busy := fixed[d] || d.queued > 0 || d.load.Batches > 0
		if !r.moves(d.lastTopic) || busy && r.keepsBroker(d) {
			outlets[d.outlet] = true
			continue
		}
		delete(r.destinations, id)
		unused = append(unused, d)
	}
	maps.DeleteFunc(r.outlets, func(_ string, o *outlet) bool { return !outlets[o] })
	r.routes, r.next, r.moving = r.next, nil, false
	return moved, unused
}

func (r *router) keepsBroker(d *destination) bool {
	return slices.ContainsFunc(r.next, func(rt *route) bool { return rt.Broker == d.brokerName && identical(rt.broker, d.outlet.broker) })
}
