package rebuild

import (
	"cmp"
	"slices"
)

// # The order of a list
//
// The list follows the times of the inbox's entries, and the origin breaks ties. One correction is
// needed, because "inbox forget" with a replay, or the retry of a dead letter, renews an old event's time.
// So an event moves up to just before the next one of its key, if the origin has it before that one.
// All other events keep their places among the other keys.
//
// On SQLite and MongoDB, an entry's time has only milliseconds, and SQLite's can be one too low. Events
// with the same time come in the origin's order, which need not be the original one.

// Rank is a place in a sequence. Its numbers are compared in turn.
type Rank [2]int64

func (r Rank) compare(other Rank) int { return slices.Compare(r[:], other[:]) }

// sighting is what one store says about an event's place.
type sighting struct {
	// group stands for the sequence and the key. It is zero if the place says nothing about the key's order.
	group digest
	rank  Rank
	seen  bool
}

func (s *sighting) add(e Event, key string) {
	switch s.seen = true; {
	case e.Rank == Rank{} || e.Rank == s.rank:
	case s.rank != Rank{}:
		// It was sent or read twice. Of its neighbours, only the second copies may be left.
		s.group = digest{}
	case key == "":
		s.rank = e.Rank
	default:
		s.rank, s.group = e.Rank, digestOf(e.Sequence+"\x00"+key)
	}
}

func compareEntries(a, b *entry) int {
	return cmp.Or(cmp.Compare(a.at, b.at), a.copies[Broker].rank.compare(b.copies[Broker].rank), a.copies[History].rank.compare(b.copies[History].rank))
}

// order sorts a list and numbers its places. Each store may have only a part of a key's events, so
// the broker's corrections come both before and after those of the history.
func order(list []*entry) {
	for _, store := range []Store{Broker, History, Broker} {
		slices.SortFunc(list, func(a, b *entry) int { return a.copies[store].rank.compare(b.copies[store].rank) })
		following := map[digest]*entry{}
		for _, e := range slices.Backward(list) {
			group := e.copies[store].group
			if group == (digest{}) {
				continue
			}
			if next := following[group]; next != nil && compareEntries(e, next) > 0 {
				e.at = next.at - 1
			}
			following[group] = e
		}
	}
	slices.SortFunc(list, compareEntries)
	for i, e := range list {
		e.place = int64(i + 1)
	}
}
