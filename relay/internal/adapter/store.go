// Package adapter is the engine's side of the contracts in package driver. It resolves the optional
// interfaces of a store once, guards the calls of a broker, and has the context values with which
// the engine tells both about its limits. It keeps no state.
package adapter

import (
	"cmp"
	"context"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
)

// Store is a [driver.Store] with its optional interfaces. A field is nil if the store lacks that one.
type Store struct {
	driver.Store

	Archiver      driver.Archiver
	Attender      driver.Attender
	BranchChecker ability.BranchChecker
	Claimer       driver.Claimer
	DefaultTailer driver.DefaultTailer
	Floorer       driver.Floorer
	Follower      driver.Follower
	LaneRestorer  driver.LaneRestorer
	Leaser        driver.Leaser
	MultiSchema   driver.MultiSchema
	Pauser        driver.Pauser
	Pinger        driver.Pinger
	Prober        driver.Prober
	Reporter      driver.Reporter
	Resolver      driver.Resolver
	Sizer         driver.Sizer
	Splitter      driver.Splitter
	Tailer        driver.Tailer
	Waker         driver.Waker

	Bulk        ability.Bulk[driver.Split, driver.Control]
	NeedsFloors ability.NeedsFloors
	LockFinder  ability.LockFinder
	SpareLease  ability.SpareLease
	Conditions  ability.ConditionStore
}

// StoreOf resolves the optional interfaces of a store, which may be nil.
func StoreOf(store driver.Store) *Store {
	s := &Store{Store: store, Bulk: ability.BulkOf[driver.Split, driver.Control](store), NeedsFloors: ability.NeedsFloorsOf(store)}
	s.LockFinder, s.Conditions = ability.LockFinderOf(store), ability.ConditionStoreOf(store)
	s.SpareLease = ability.SpareLeaseOf(store)
	s.Archiver, _ = store.(driver.Archiver)
	s.Attender, _ = store.(driver.Attender)
	s.BranchChecker, _ = store.(ability.BranchChecker)
	s.Claimer, _ = store.(driver.Claimer)
	s.DefaultTailer, _ = store.(driver.DefaultTailer)
	s.Floorer, _ = store.(driver.Floorer)
	s.Follower, _ = store.(driver.Follower)
	s.LaneRestorer, _ = store.(driver.LaneRestorer)
	s.Leaser, _ = store.(driver.Leaser)
	s.MultiSchema, _ = store.(driver.MultiSchema)
	s.Pauser, _ = store.(driver.Pauser)
	s.Pinger, _ = store.(driver.Pinger)
	s.Prober, _ = store.(driver.Prober)
	s.Reporter, _ = store.(driver.Reporter)
	s.Resolver, _ = store.(driver.Resolver)
	s.Sizer, _ = store.(driver.Sizer)
	s.Splitter, _ = store.(driver.Splitter)
	s.Tailer, _ = store.(driver.Tailer)
	s.Waker, _ = store.(driver.Waker)
	return s
}

// LockedAmong returns the rows that are known to be locked. An error means none, because the write
// that follows meets any error that lasts, and reports it.
func (s *Store) LockedAmong(ctx context.Context, rows []driver.Ref) ability.Locks {
	locks, _ := s.SearchLocks(ctx, rows)
	return locks
}

// SearchLocks is LockedAmong, and also reports whether the store has answered. It does not answer
// while the whole table is locked.
func (s *Store) SearchLocks(ctx context.Context, rows []driver.Ref) (locks ability.Locks, answered bool) {
	if s.LockFinder == nil || len(rows) == 0 {
		return nil, false
	}
	locks, err := s.LockFinder.FindLocks(ctx, rows)
	if err != nil {
		return nil, false
	}
	return locks, true
}

// countTimeout is long, because a count may have to read a large backlog.
const countTimeout = 2 * time.Minute

// Count reports on the store's tables. The report is empty if the store cannot count.
func (s *Store) Count(ctx context.Context) (driver.Report, error) {
	if s.Reporter == nil {
		return driver.Report{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	return s.Reporter.Report(ctx)
}

// UnservedSchemas lists the schemas whose events cannot be sent.
func (s *Store) UnservedSchemas() (unserved []driver.SchemaTrouble) {
	if s.MultiSchema == nil {
		return nil
	}
	for _, t := range s.MultiSchema.Troubles() {
		if !t.Served {
			unserved = append(unserved, t)
		}
	}
	return unserved
}

// CompareIDs orders rows as stores do.
func CompareIDs(a, b driver.RowID) int {
	return cmp.Or(cmp.Compare(a.Hi, b.Hi), cmp.Compare(a.Lo, b.Lo))
}

// SameEvent reports whether a row that a store has looked up by its id is still the known event.
func SameEvent(known, probed driver.Ref) bool {
	return probed.EventID == known.EventID && (probed.Created.IsZero() || probed.Created.Equal(known.Created))
}
