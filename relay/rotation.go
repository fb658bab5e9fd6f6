package relay

import "slices"

// rotation owns the order in which outlets, and the destinations of each outlet, take turns.
type rotation struct {
	pauses  *pauses
	outlets []*outlet // those with a waiting destination
}

// outletTurn is the rotation's part of an outlet.
type outletTurn struct {
	waiting []*destination
	active  bool // it is in rotation.outlets
}

func (r *rotation) reset() {
	for _, o := range r.outlets {
		for _, d := range o.waiting {
			d.inTurn = false
		}
		o.waiting, o.active = nil, false
	}
	r.outlets = nil
}

// add gives a destination a turn, if it has ready keys and may be sent to.
func (r *rotation) add(d *destination) {
	if d.inTurn || d.readyKeys() == 0 || r.pauses.blocks(d) {
		return
	}
	d.inTurn = true
	d.outlet.waiting = append(d.outlet.waiting, d)
	if !d.outlet.active {
		d.outlet.active = true
		r.outlets = append(r.outlets, d.outlet)
	}
}

// next removes and returns the destination of an outlet whose turn it is.
func (r *rotation) next(o *outlet) *destination {
	d := o.waiting[0]
	o.waiting, d.inTurn = o.waiting[1:], false
	return d
}

// round visits each outlet that has waiting destinations. Each round begins with another outlet.
func (r *rotation) round(visit func(*outlet)) {
	for i := 0; i < len(r.outlets); i++ {
		o := r.outlets[i]
		if visit(o); len(o.waiting) == 0 {
			o.active = false
			r.outlets = slices.Delete(r.outlets, i, i+1)
			i--
		}
	}
	if len(r.outlets) > 1 {
		r.outlets = append(r.outlets[1:], r.outlets[0])
	}
}
