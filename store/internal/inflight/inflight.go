// Package inflight remembers the topics of the rows that a relay has in flight.
//
// A fetch names those rows by id alone. A store that reads each topic with a query of its own would
// repeat the whole list in each, at a cost of topics times rows. With the topics, each query lists
// only its own rows.
//
// After a restore, an id can belong to a row of another topic. The store must therefore still drop
// each row of a reply for which [Has] is true.
package inflight

import (
	"cmp"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Topics has the topic of some rows. It may be nil, and is never changed.
type Topics map[storeapi.RowID]string

// After returns the topics of the rows that the next fetch may skip. Those are the rows that a
// fetch has skipped, and those that it has returned.
func (t Topics) After(skip []storeapi.RowID, returned ...[]storeapi.Row) Topics {
	size := len(skip)
	for _, rows := range returned {
		size += len(rows)
	}
	next := make(Topics, size)
	for _, id := range skip {
		if topic, known := t[id]; known {
			next[id] = topic
		}
	}
	for _, rows := range returned {
		for i := range rows {
			next[rows[i].ID] = rows[i].Topic
		}
	}
	return next
}

// Divide sorts the ids of skip by their topics, and keeps their order. An unknown id may be of any topic.
func (t Topics) Divide(skip []storeapi.RowID) (known map[string][]storeapi.RowID, unknown []storeapi.RowID) {
	known = map[string][]storeapi.RowID{}
	for _, id := range skip {
		if topic, ok := t[id]; ok {
			known[topic] = append(known[topic], id)
		} else {
			unknown = append(unknown, id)
		}
	}
	return known, unknown
}

// Merge returns the ids of two lists in ascending order.
func Merge(a, b []storeapi.RowID) []storeapi.RowID {
	ids := slices.Concat(a, b)
	slices.SortFunc(ids, compare)
	return ids
}

// Has reports whether an id is in skip, which is ascending.
func Has(skip []storeapi.RowID, id storeapi.RowID) bool {
	_, found := slices.BinarySearchFunc(skip, id, compare)
	return found
}

func compare(a, b storeapi.RowID) int {
	return cmp.Or(cmp.Compare(a.Hi, b.Hi), cmp.Compare(a.Lo, b.Lo))
}
