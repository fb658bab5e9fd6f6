package reconcile

import (
	"bytes"
	"iter"
	"slices"

	"github.com/postrider/postrider/outbox"
)

// marks say where an event was seen.
type marks uint16

const (
	unsent       marks = 1 << iota // in the producer's outbox
	producerDead                   // among the producer's dead letters
	claimed                        // in the inbox, under the consumer's name
	inboxDead                      // among that inbox's dead letters
	received                       // in the inbox, under the name that "postrider consume" uses
	queued                         // in the outbox of "postrider consume"
	queueDead                      // among its dead letters, or discarded from there
	withdrawn                      // among its dead letters, where a rewind has set it aside
	handled                        // in its history
	otherSource                    // in the inbox, but from a source that is not the producer's
	sharedID                       // not seen, but its id is no UUID, so another source may use it too
	blocked                        // in either outbox, with a key that waits for an operator
	original                       // received, and not as a replay
	reread                         // to be read from the history again

	arrived = claimed | inboxDead | received | queued | queueDead | withdrawn | handled
)

func (m marks) has(some marks) bool { return m&some != 0 }

// record is what a check keeps of an event. It has 32 bytes and no pointer.
type record struct {
	id    outbox.ID
	at    int64 // [operate.Event.At] in microseconds
	topic int32 // an index of check.topics
	marks
	verdict verdict
	why     reason
}

// eventSet holds records in sorted slices, which take half the memory of a map. There are many
// slices, so that growing one copies only a small part of the set.
type eventSet [256][]record

func (s *eventSet) bucket(id outbox.ID) *[]record {
	var sum byte
	for _, b := range id {
		sum += b
	}
	return &s[sum]
}

func (s *eventSet) add(r record) {
	bucket := s.bucket(r.id)
	*bucket = append(*bucket, r)
}

// seal prepares the set for find. Of the records of one event, it keeps the last that was added.
func (s *eventSet) seal() {
	for i, bucket := range s {
		slices.Reverse(bucket)
		slices.SortStableFunc(bucket, func(a, b record) int { return compareID(a, b.id) })
		s[i] = slices.CompactFunc(bucket, func(a, b record) bool { return a.id == b.id })
	}
}

func compareID(r record, id outbox.ID) int { return bytes.Compare(r.id[:], id[:]) }

// find returns the record of an event, or nil.
func (s *eventSet) find(id outbox.ID) *record {
	bucket := *s.bucket(id)
	if i, ok := slices.BinarySearchFunc(bucket, id, compareID); ok {
		return &bucket[i]
	}
	return nil
}

func (s *eventSet) all() iter.Seq[*record] {
	return func(yield func(*record) bool) {
		for _, bucket := range s {
			for i := range bucket {
				if !yield(&bucket[i]) {
					return
				}
			}
		}
	}
}
