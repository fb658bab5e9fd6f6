package selfreport

import "slices"

// Branches is what relays compare to find out whether they split and drop the same events.
type Branches struct {
	// Digest is equal only if each topic has branches of the same names. It is empty if none has any.
	// It is all that the fifth release compares.
	Digest string `json:"digest,omitempty"`
	// Rules also covers which events each branch takes, its kind of target, and what is dropped.
	// Only the fifth release leaves it empty.
	Rules string `json:"rules,omitempty"`
	// Refused says that a topic waits because the outbox or the relay's role is not set up for
	// branches. [Report].Error has the cause.
	Refused bool `json:"refused,omitempty"`
}

// IsCurrent reports whether the relay is newer than the fifth release, which neither stands by for
// other branches nor answers [Announcement].Unopened. a may be nil.
func (a *Announcement) IsCurrent() bool { return a != nil && a.Branches.Rules != "" }

// SameRoutes reports whether two relays have the same conflicts with all others. Either may be nil.
func (a *Announcement) SameRoutes(o *Announcement) bool {
	return a != nil && o != nil && a.Branches == o.Branches && slices.Equal(a.Routes, o.Routes)
}

// Conflict is [Compare] for the routes and the branches of two relays. It finds none if either is nil.
func (a *Announcement) Conflict(o *Announcement, match func(pattern, topic string) bool) (c Conflict, found bool) {
	if a == nil || o == nil {
		return c, false
	}
	c, found = Compare(a.Routes, o.Routes, match)
	if !found && a.Competes && o.Competes { // one may drop a topic for which the other has no route
		return c, false
	}
	differ := a.Branches.Digest != o.Branches.Digest || a.IsCurrent() && o.IsCurrent() && a.Branches.Rules != o.Branches.Rules
	if differ && !c.Exclusive() {
		return Conflict{Branches: true}, true
	}
	return c, found
}
