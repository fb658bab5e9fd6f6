// Package busykeys lets a fetch find the keys that have many rows in flight.
//
// A fetch looks up for each row whether its key has a held row. That look-up passes every mark of
// the key that a settlement has not yet committed, so a busy key would cost its rows times its marks.
//
// Only rows in flight are marked. So the statement reads a sample of them, and makes one look-up for
// each key that occurs there at least twice. If such a key has no held row, its rows skip their own
// look-ups. All of that has one snapshot, so the sample affects only the cost.
package busykeys

import (
	"math/rand/v2"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

const (
	// Below fewRows in flight, the marks are too few to be worth the longer statement.
	fewRows = 256
	// stride is the number of rows of which one is sampled. A key with fewRows is then missed in
	// fewer than one of 300 fetches.
	stride = 32
)

// Sample returns some of the rows, or nil if they are few. The same rows give the same sample.
func Sample(rows []storeapi.RowID) (sample []storeapi.RowID) {
	if len(rows) < fewRows {
		return nil
	}
	random := rand.NewPCG(rows[0].Lo, uint64(len(rows))) // a fixed offset would miss keys that take turns
	for some := range slices.Chunk(rows, stride) {
		sample = append(sample, some[random.Uint64()%uint64(len(some))])
	}
	return sample
}
