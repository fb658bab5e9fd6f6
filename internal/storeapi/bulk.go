package storeapi

import (
	"context"
	"time"
)

// Bulk has the calls of a Splitter for many topics at once. S is Split and C is
// Control, which this package cannot import. The zero value means that the store has none.
// In a store of many schemas, the topics of one call must be of one schema.
type Bulk[S, C any] struct {
	// Of is the store whose methods these calls replace.
	Of any
	// Split has one result for each split. Their topics differ.
	Split func(ctx context.Context, splits []S) []SplitResult
	// SetBranches takes the branches by topic. A store with Records also renews the time of a record
	// that stays the same.
	SetBranches func(ctx context.Context, branches map[string][]string) (map[string]RecordResult, error)
	// Records returns the records of some topics, or all records for nil. Its snapshot is no older than
	// that of any read which has returned. If Records is nil, reads must not use [WithoutRecords].
	Records func(ctx context.Context, topics []string) ([]C, error)
	// Retention is how long the store keeps delivered events.
	Retention time.Duration
}

// SplitResult is what Splitter.Split returns.
type SplitResult struct {
	Refused []error
	Err     error
}

// RecordResult is what Splitter.SetBranches returns, and then WaitingBranches.
type RecordResult struct{ Waiting, WithCopies []string }

// BulkOf returns the Bulk of a store. The store's method returns any, so that the public API does
// not freeze this type. A type that merely embeds a store has none, because the calls would bypass
// the methods that it overrides.
func BulkOf[S, C any](store any) Bulk[S, C] {
	if s, ok := store.(interface{ Bulk() any }); ok {
		if b, _ := s.Bulk().(Bulk[S, C]); b.Of == store {
			return b
		}
	}
	return Bulk[S, C]{}
}

type (
	withoutRecordsKey struct{}
	earlierRelayKey   struct{}
)

// WithoutRecords returns a context with which a fetch or a stream need not list the records of branches.
func WithoutRecords(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutRecordsKey{}, true)
}

// ListsRecords reports false for a context of [WithoutRecords].
func ListsRecords(ctx context.Context) bool { return ctx.Value(withoutRecordsKey{}) == nil }

// WithEarlierRelay returns a context which tells a split that a relay of an earlier release may
// change the records.
func WithEarlierRelay(ctx context.Context) context.Context {
	return context.WithValue(ctx, earlierRelayKey{}, true)
}

// HasEarlierRelay reports true for a context of [WithEarlierRelay].
func HasEarlierRelay(ctx context.Context) bool { return ctx.Value(earlierRelayKey{}) != nil }
