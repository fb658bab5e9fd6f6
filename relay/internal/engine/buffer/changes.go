package buffer

import (
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/poll"
)

// Changes owns the record of what has happened since a read was sent.
//
// Reads, batches and settles overlap, so a reply describes a moment that has passed. A row
// that was in the buffer when the query was sent is never in the reply, because the query
// skips it. Two other things can go wrong, and the read's view records both:
//
//   - A key was held, released or dropped from the buffer. The reply may bring later rows
//     of the key as if they were next. The reader drops them, and a later read brings them.
//   - A lane was given up or lost. The reader drops the lane's rows, even if the lane has
//     come back, because another relay may have sent them in between.
type Changes struct {
	poller  *poll.Poller
	onTouch func(storeapi.Key)
	view    *View // of the read in flight
}

// View is what has changed since one read was sent.
type View struct {
	touched map[storeapi.Key]struct{}
	lost    driver.Lanes
}

// OnTouch names the one function that is told of each call of Touch.
func (c *Changes) OnTouch(do func(storeapi.Key)) { c.onTouch = do }

// BeginRead returns the view of a new read. At most one read is in flight.
func (c *Changes) BeginRead() *View {
	c.view = &View{touched: map[storeapi.Key]struct{}{}}
	return c.view
}

// EndRead is told that the read has returned.
func (c *Changes) EndRead() { c.view = nil }

// Reading reports whether a read is in flight.
func (c *Changes) Reading() bool { return c.view != nil }

// Touch is told of a key that was held, released or dropped. It drops its rows from the read in flight.
func (c *Changes) Touch(k storeapi.Key) {
	c.poller.ReadAgain(cadence.KeyChanged)
	if c.onTouch != nil {
		c.onTouch(k)
	}
	if c.view != nil {
		c.view.Touch(k)
	}
}

func (c *Changes) loseLanes(lanes driver.Lanes) {
	if c.view != nil {
		c.view.lost = c.view.lost.Union(lanes)
	}
}

// Touch drops the remaining rows of a key from this read.
func (v *View) Touch(k storeapi.Key) {
	if k.Key != "" { // rows without a key do not wait for each other
		v.touched[k] = struct{}{}
	}
}

// Touched reports whether a key has changed.
func (v *View) Touched(k storeapi.Key) bool {
	_, touched := v.touched[k]
	return touched
}

// Lost reports whether the lane of a row was given up or lost.
func (v *View) Lost(row *storeapi.Row) bool {
	return v.lost != driver.Lanes{} && v.lost.Has(storeapi.LaneOf(row.Key.Key, row.EventID))
}
