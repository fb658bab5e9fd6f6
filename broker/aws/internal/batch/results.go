package batch

import (
	"errors"
	"slices"
	"strconv"
)

var errNoResult = errors.New("no result for it in the service's answer")

// Results has one result for each entry of a request. An entry's id is its index.
type Results []error

// NewResults returns the results of n entries. An entry counts as failed until Set
// records its result, so an incomplete response accepts nothing by accident.
func NewResults(n int) Results { return slices.Repeat(Results{errNoResult}, n) }

// Set records the result of an entry. It ignores an id that the request did not contain.
func (r Results) Set(id string, err error) {
	if i, bad := strconv.Atoi(id); bad == nil && i >= 0 && i < len(r) {
		r[i] = err
	}
}
