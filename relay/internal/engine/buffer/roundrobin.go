package buffer

import (
	"slices"

	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Rotation owns the order in which outlets, and the destinations of each outlet, take turns.
type Rotation struct {
	Pauses  *destinations.Pauses
	outlets []*state.Outlet // those with a waiting destination
}

func (r *Rotation) Reset() {
	for _, o := range r.outlets {
		for _, d := range o.Waiting {
			d.InTurn = false
		}
		o.Waiting, o.Active = nil, false
	}
	r.outlets = nil
}

// Add gives a destination a turn, if it has ready keys and may be sent to.
func (r *Rotation) Add(d *state.Destination) {
	if d.InTurn || d.ReadyKeys() == 0 || r.Pauses.Blocks(d) {
		return
	}
	d.InTurn = true
	d.Outlet.Waiting = append(d.Outlet.Waiting, d)
	if !d.Outlet.Active {
		d.Outlet.Active = true
		r.outlets = append(r.outlets, d.Outlet)
	}
}

// Next removes and returns the destination of an outlet whose turn it is.
func (r *Rotation) Next(o *state.Outlet) *state.Destination {
	d := o.Waiting[0]
	o.Waiting, d.InTurn = o.Waiting[1:], false
	return d
}

// Round visits each outlet that has waiting destinations. Each round begins with another outlet.
func (r *Rotation) Round(visit func(*state.Outlet)) {
	for i := 0; i < len(r.outlets); i++ {
		o := r.outlets[i]
		if visit(o); len(o.Waiting) == 0 {
			o.Active = false
			r.outlets = slices.Delete(r.outlets, i, i+1)
			i--
		}
	}
	if len(r.outlets) > 1 {
		r.outlets = append(r.outlets[1:], r.outlets[0])
	}
}
