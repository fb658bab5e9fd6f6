// Package ability has the optional interfaces of stores, and the context values for brokers, that
// are no part of the public API.
package ability

import "context"

// BranchChecker is implemented by a store that can tell beforehand whether it may record branches.
type BranchChecker interface {
	// CheckBranches changes nothing. Its error is marked as misconfigured if a privilege or a
	// migration is missing. It may be called beside any method of the open store.
	CheckBranches(ctx context.Context) error
}
