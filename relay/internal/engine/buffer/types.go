package buffer

import (
	"cmp"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// # Types that another instance handles
//
// An event goes to the owner of its lane, whose application may ignore or lack its type. If another
// relay of the same application announces a handler for that type, the screen holds the event.
// This relay then announces the type, upon which the lanes move to the relays that handle it.
//
// The event is also held for some minutes after the last such relay has gone, because that may be a restart.
//
// The lanes move even if a single canary has the handler, and also in a rollback, where only the outgoing
// version has it. If a deploy ignores a type that had a handler, the relay logs that, and "postrider status"
// mentions it for a day.

// Peers knows the other relays of this relay's application.
type Peers interface {
	// HandlerOf returns the host of one that handles an event type.
	HandlerOf(eventType string) (host string, found bool)
	// FormerHandlerOf is the same for one that has gone. awaited says that it may only be restarting.
	FormerHandlerOf(eventType string) (host string, awaited, found bool)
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
	return !it.Dest.Outlet.Handler.Handles(it.Type()) && !brokerapi.IsTask(it.Type(), it.Row.ContentType)
}

// handledElsewhere returns why an event waits for another instance, or nil.
func (s *Screen) handledElsewhere(it *Item) error {
	if s.peers == nil || !it.Unhandled() {
		return nil
	}
	if host, found := s.peers.HandlerOf(it.Type()); found {
		return handledOn(host, it.Type())
	}
	if host, awaited, _ := s.peers.FormerHandlerOf(it.Type()); awaited {
		return goneFrom(host, it.Type())
	}
	return nil
}

// NoteIgnored is told of an event that the application has ignored.
func (s *Screen) NoteIgnored(it *Item) {
	if s.peers == nil {
		return
	}
	if host, _, found := s.peers.FormerHandlerOf(it.Type()); found && !s.ignoredTypes[it.Type()] && len(s.ignoredTypes) < remarkedTypes {
		s.ignoredTypes[it.Type()] = true
		s.abandoned, s.abandonedAt = nowIgnored(host, it.Type()), time.Now()
		s.Log.Warn("events of a type that had a handler are now ignored", "cause", errclass.SafeError(s.abandoned), errclass.HintAttr(errclass.HintOf(s.abandoned)))
	}
}

const (
	// remarkedTypes bounds the types whose first ignored event is reported, and remarkLife is for how long.
	remarkedTypes = 100
	remarkLife    = 24 * time.Hour
)

// awaitHandler holds an event for a small part of its age: 3 seconds after a rollout of ten minutes.
// A wait that lasts for hours then costs few writes.
func (s *Screen) awaitHandler(it *Item, cause error) storeapi.Mark {
	if s.Awaited() == "" {
		s.awaitedType = it.Type()
		if s.Awaited() != "" { // otherwise no lane can move
			s.peers.Hurry()
		}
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

func goneFrom(host, eventType string) error {
	return errclass.Hint(fmt.Errorf("the type %q had a handler in the instance on %s, which may be restarting", eventType, host),
		"start an instance that handles the type; its events wait for five minutes after the last one has gone")
}

func nowIgnored(host, eventType string) error {
	return errclass.Hint(fmt.Errorf("the type %q is now ignored, although the instance on %s had a handler for it", eventType, host),
		"if that is a mistake, start an instance that handles the type, and replay its events: see docs/guides/replay.md")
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
func (s *Screen) Remarks() (all []selfreport.Remark) {
	add := func(prefix string, cause error) {
		all = append(all, selfreport.Remark{Problem: prefix + errclass.SafeError(cause), Hint: errclass.HintOf(cause)})
	}
	if s.abandoned != nil && time.Since(s.abandonedAt) < remarkLife {
		add("", s.abandoned)
	}
	if s.awaitedType == "" {
		return all
	}
	if host, found := s.peers.HandlerOf(s.awaitedType); found {
		add("instances have different handlers: ", handledOn(host, s.awaitedType))
	} else if host, awaited, _ := s.peers.FormerHandlerOf(s.awaitedType); awaited {
		add("events wait: ", goneFrom(host, s.awaitedType))
	}
	return all
}
