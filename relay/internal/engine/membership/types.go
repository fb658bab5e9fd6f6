package membership

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// HandlerOf returns the host of another relay of the same application whose table has a handler for
// an event type. A relay counts for as long as it has a lease.
func (l *Lease) HandlerOf(eventType string) (host string, found bool) {
	relays := l.balancer.All()
	for _, other := range relays {
		if other.Says == nil {
			continue
		}
		ours, theirs := relays[0].Says.Types, other.Says.Types
		otherVersion := theirs.Handler == ours.Handler && theirs.Digest != ours.Digest
		if otherVersion && theirs.MayHandle(eventType) {
			return other.Host, true
		}
	}
	return "", false
}

// AwaitedByOthers returns a type that another relay awaits, if this one must leave it to a third too.
func (l *Lease) AwaitedByOthers() string {
	for _, other := range l.balancer.Others() {
		if other.Says == nil || other.Says.Awaits == "" {
			continue
		}
		awaited, ours := other.Says.Awaits, l.balancer.All()[0].Says.Types
		if _, found := l.HandlerOf(awaited); found && !ours.MayHandle(awaited) {
			return awaited
		}
	}
	return ""
}

// roll records how recent the list of the other relays is.
type roll struct {
	asked    time.Time // when the last renewal began
	complete time.Time // when the last one began in which every relay had announced itself
	wanted   bool      // an event waits for the next one
}

func (r *roll) renewed(members []driver.Member) {
	onlyJoined := func(m driver.Member) bool { return m.Beat == 0 }
	if len(members) > 0 && !slices.ContainsFunc(members[1:], onlyJoined) {
		r.complete = r.asked
	}
}

// KnowsRelaysOf reports whether this relay has heard of all relays that ran when a row was written.
// If not, it renews its lease soon. An instance that has just started can write a new type of event
// long before the next regular renewal. read is when the row was fetched.
//
// The relay asks this before it ignores an event, which can delay the event's key by a quarter of a second.
func (l *Lease) KnowsRelaysOf(row *storeapi.Row, read time.Time) bool {
	if l.roll.complete.After(read) {
		return true
	}
	if !l.roll.complete.IsZero() && l.connection.InDatabase(l.roll.complete).After(row.Queued) {
		return true
	}
	if !l.roll.wanted && !l.busy { // the statement in flight may be that renewal
		l.Hurry()
	}
	return false
}

// Hurry has the lease renewed within a quarter of a second.
func (l *Lease) Hurry() {
	l.roll.wanted = true
	l.Loop.WakeBy(time.Now())
}
