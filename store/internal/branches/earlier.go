package branches

import (
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # Earlier rows
//
// A [Try] looks for ready or held rows of its keys that it does not split. If one lies before a row
// of the part, the Try changes nothing and returns the error of [Earlier.Check]. [Split] then tries
// again without the rows that must wait. That happens only after a restore or a late commit.

// Earlier has, by key, the lowest id of the ready or held rows that a part leaves in the outbox.
type Earlier map[storeapi.Key]int64

// Note adds such a row. It ignores one without a key.
func (e Earlier) Note(key storeapi.Key, id int64) {
	if lowest, known := e[key]; key.Key != "" && (!known || id < lowest) {
		e[key] = id
	}
}

func (e Earlier) stops(row Row) bool {
	lowest, known := e[row.Key]
	return known && lowest < row.ID.Int()
}

// Check returns the error for a [Try] if one of its rows must wait, and otherwise nil.
func (e Earlier) Check(rows []Row) error {
	if slices.ContainsFunc(rows, e.stops) {
		return overtakingError{e}
	}
	return nil
}

type overtakingError struct{ earlier Earlier }

func (overtakingError) Error() string { return storeapi.ErrBehindEarlier.Error() }

// Keys describes the rows of a part that have a key. Those of one key must ascend, as in a [Try].
type Keys struct {
	// Keys has each key once, and Last the id of its last row.
	Keys []storeapi.Key
	Last []storeapi.RowID
	// Highest is the highest of those ids.
	Highest storeapi.RowID
}

// KeysOf returns the keys of some rows.
func KeysOf(rows []Row) (k Keys) {
	seen := make(map[storeapi.Key]bool, len(rows))
	for _, row := range slices.Backward(rows) {
		if row.Key.Key == "" || seen[row.Key] {
			continue
		}
		if len(seen) == 0 || row.ID.Int() > k.Highest.Int() {
			k.Highest = row.ID
		}
		seen[row.Key] = true
		k.Keys, k.Last = append(k.Keys, row.Key), append(k.Last, row.ID)
	}
	return k
}

// stopDescending stops the rows that the call itself lists before an earlier row of their key.
func (s *split) stopDescending() {
	following := make(Earlier, len(s.Rows))
	for i, row := range slices.Backward(s.Rows) {
		if following.stops(row) {
			s.refuse(i, storeapi.ErrBehindEarlier)
		}
		following.Note(row.Key, row.ID.Int())
	}
}

// stop stops those of the rows at some indexes that lie behind earlier ones.
func (s *split) stop(places []int, earlier Earlier) {
	for _, i := range places {
		if earlier.stops(s.Rows[i]) {
			s.refuse(i, storeapi.ErrBehindEarlier)
		}
	}
}
