package selfreport

import "reflect"

// Branches is what relays compare to find out whether they split and drop the same events.
type Branches struct {
	// Rules is a digest of each topic's branches: the events that each takes, its kind of target, and what is dropped.
	Rules string `json:"rules,omitempty"`
	// Refused says that a topic waits because the outbox or the relay's role is not set up for
	// branches. [Report].Error has the cause.
	Refused bool `json:"refused,omitempty"`
}

// SameRoutes reports whether two relays have the same conflicts with all others. Either may be nil.
func (a *Announcement) SameRoutes(o *Announcement) bool {
	return a != nil && o != nil && a.Branches == o.Branches && reflect.DeepEqual(a.Routes, o.Routes)
}

// Conflict is [Compare] for the routes and the branches of two relays. It finds none if either is nil.
func (a *Announcement) Conflict(o *Announcement) (c Conflict, found bool) {
	if a == nil || o == nil {
		return c, false
	}
	c, found = Compare(a.Routes, o.Routes)
	if !found && a.Competes && o.Competes { // one may drop a topic for which the other has no route
		return c, false
	}
	differ := a.Branches.Rules != o.Branches.Rules
	if differ && !c.Exclusive() {
		return Conflict{Branches: true}, true
	}
	return c, found
}
