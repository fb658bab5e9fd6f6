package buffer

import (
	"cmp"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/instant"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// # Types that another instance handles
//
// An event goes to the owner of its lane, whose application may ignore or lack its type. If another
// relay of the same application announces a handler for that type, the screen holds the event.
// This relay then announces the type, upon which the lanes move to the relays that handle it.

// Peers knows the other relays of this relay's application.
type Peers interface {
	// HandlerOf returns the host of one that handles an event type.
	HandlerOf(eventType string) (host string, found bool)
	// Hurry tells them soon what this relay announces.
	Hurry()
}

// Consult tells the screen of the other relays.
func (s *Screen) Consult(peers Peers) { s.peers = peers }

// Type returns the event's type as a handler sees it.
func (it *Item) Type() string { return cmp.Or(it.Row.Type, it.Queue.Topic.Written) }

// Unhandled reports whether the event goes to an application that ignores or lacks its type.
func (it *Item) Unhandled() bool {
	if it.Dest == nil || it.Dest.Outlet.Handler == nil {
		return false
	}
	return !it.Dest.Outlet.Handler.Handles(it.Type()) && !ability.IsTask(it.Type(), it.Row.ContentType)
}

func (s *Screen) handledElsewhere(it *Item) (host string, found bool) {
	if s.peers == nil || !it.Unhandled() {
		return "", false
	}
	return s.peers.HandlerOf(it.Type())
}

// awaitHandler holds an event for a small part of its age: 3 seconds after a rollout of ten minutes.
// A wait that lasts for hours then costs few writes.
func (s *Screen) awaitHandler(it *Item, host string) storeapi.Mark {
	cause := handledOn(host, it.Type())
	if s.Awaited() == "" {
		s.awaitedType = it.Type()
		s.peers.Hurry()
	}
	if time.Since(s.warnedOfType) >= time.Minute {
		s.warnedOfType = time.Now()
		s.Log.Warn("events wait for another instance", "cause", errclass.SafeError(cause), errclass.HintAttr(errclass.HintOf(cause)))
	}
	age := s.connection.Now().Sub(instant.Later(it.Row.Queued, it.Row.Available))
	return it.Deferred(max(age/200, backoff.FirstRetry), cause)
}

func handledOn(host, eventType string) error {
	return errclass.Hint(fmt.Errorf("the type %q has a handler in the instance on %s, but not in the one that has the event's key", eventType, host),
		"finish the rollout, or give all instances the same handlers; for a second kind of worker, see docs/guides/workers.md")
}

// Awaited returns the first type that was held, for as long as another instance handles it.
func (s *Screen) Awaited() string {
	if s.awaitedType == "" {
		return ""
	}
	if _, found := s.peers.HandlerOf(s.awaitedType); !found {
		return ""
	}
	return s.awaitedType
}

// Remarks tells "status" of that type, because it shows the cause of only the oldest held event.
func (s *Screen) Remarks() []selfreport.Remark {
	if s.Awaited() == "" {
		return nil
	}
	host, _ := s.peers.HandlerOf(s.awaitedType)
	cause := handledOn(host, s.awaitedType)
	return []selfreport.Remark{{Problem: "instances have different handlers: " + errclass.SafeError(cause), Hint: errclass.HintOf(cause)}}
}
