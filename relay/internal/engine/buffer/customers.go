package buffer

import (
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # A key with events for several customers
//
// Events wait by key, so one for a healthy customer can wait behind one for a dead customer until both are
// too old. It does not expire before it has had a request, and its wait is not excused as a customer's.
// Each retry of the first event reads its key, so a relay that takes over learns of the wait in time. If that
// event has just gone, the relay cannot tell whose it was, and takes it for another customer's.

// blockedKey is a key whose first event has failed at a customer.
type blockedKey struct {
	by     string    // the id of that destination, or "" if it is unknown
	others bool      // at the last read, an event for another one waited behind a failed event
	until  time.Time // when the key must have been read again
}

// mostBlocked bounds the memory. The events of further keys expire as usual.
const mostBlocked = 20_000

// NoteRead is told of the rows that were read of a held key. more says that it has further ones, and
// orphaned that the first has waited for an event whose end this relay has not seen.
func (b *Buffer) NoteRead(key storeapi.Key, rows []*Item, more, orphaned bool) {
	s := b.screen
	if len(rows) == 0 {
		if !more {
			delete(s.blocked, key)
		}
		return
	}
	head := rows[0]
	if key.Key == "" || !head.Dest.IsCustomer() {
		return
	}
	k, known := s.blocked[key]
	failed := ShowsFailure(&head.Row)
	k.others = failed && slices.ContainsFunc(rows, func(it *Item) bool { return it.Dest != head.Dest })
	// An event that fails its one request after such a wait must not make the later ones of its customer expire.
	if failed && (k.by == "" || !s.Expired(head)) {
		k.by = head.Dest.ID
	}
	k.until = time.Now().Add(2*head.Queue.Topic.Route.LongestRetry() + time.Minute)
	mayBlockOthers := k.others || failed && more || orphaned && s.Expired(head)
	if known || mayBlockOthers && len(s.blocked) < mostBlocked {
		s.blocked[key] = k
	}
}

func (s *Screen) waitedForAnother(it *Item) bool {
	k, known := s.blocked[it.Row.Key]
	return known && k.by != it.Dest.ID && !ShowsFailure(&it.Row)
}

// BlockedTopics returns the topics in which an event waits behind another customer's. It forgets the
// keys that were not read in time, or that have moved to another relay.
func (s *Screen) BlockedTopics(ours func(*storeapi.Row) bool, now time.Time) map[string]bool {
	maps.DeleteFunc(s.blocked, func(key storeapi.Key, k blockedKey) bool { return now.After(k.until) || !ours(&storeapi.Row{Key: key}) })
	topics := map[string]bool{}
	for key, k := range s.blocked {
		topics[key.Topic] = topics[key.Topic] || k.others
	}
	return topics
}
