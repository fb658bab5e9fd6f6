package driver

import (
	"context"
	"errors"
)

// Locator is implemented by a [Broker] whose destination drops repeated events, and can move to a
// server that lacks the latest ones. The relay records where events went, and sends them again
// from the history when it meets another server.
type Locator interface {
	// Moves reports whether the destination can move. It is false for a file, and for a wrapper of
	// another kind of broker.
	Moves() bool
	// Locate returns the server that a new connection reaches. Its errors are marked like those of
	// Publish. It is called beside Publish, and only while events wait or are not confirmed.
	Locate(ctx context.Context) (Site, error)
}

// Site is the server behind the address of a [Locator].
type Site struct {
	// ID is never empty, and differs between two running servers. A restart may change it.
	ID string
	// Name is for people.
	Name string
	// Data tells the server's data from that of a promoted standby, or is empty if that is
	// unknown. A server with the same Name and the same known Data counts as restarted.
	Data string
}

// ErrOtherSite is reported by a [Locator] for an event that it did not send, because its
// connections do not reach the server of relay.SiteOf.
var ErrOtherSite = errors.New("the destination's connections reach another server")

// Follower is implemented by a storeapi.Store or a [Broker] that notices a switchover: its address
// leads to another server, while the old one stays up and keeps its connections.
type Follower interface {
	// Follow asks where a new connection leads, and leaves other servers. The relay calls it twice
	// per lease, beside other methods, and for a broker once more after its last Publish. The
	// result counts even with an error.
	//
	// A broker may keep the events that it has accepted, and send them again to the new server.
	// For a [Locator], the relay does that.
	Follow(ctx context.Context) (Switchover, error)
}

// Switchover is what a [Follower] has learned since its last call. The zero value is no news.
type Switchover struct {
	// From and To describe the old and the new server, for people.
	From, To string
	// Moved says that the move itself is new. Otherwise only Left has changed.
	Moved bool
	// Left counts the undelivered events in the old server's outbox. It is a lower bound, or -1
	// if that server cannot be asked.
	Left int64
}
