package storeapi

import (
	"context"
	"slices"
)

// Locks has the rows that other sessions have locked. The value names the session for an operator,
// as in "pid 4711 (user ann)", or is empty if the database does not tell.
type Locks = map[RowID]string

// LockFinder is implemented by a [Store] whose database has row locks.
type LockFinder interface {
	// FindLocks returns those of the rows for whose lock a settlement or a split would have to wait.
	// It changes nothing and waits for no row. A row that is gone is not locked. If the whole table
	// is locked, it fails.
	FindLocks(ctx context.Context, rows []Ref) (Locks, error)
}

// RowsOf lists the rows that a settlement writes.
func RowsOf(s Settlement) []Ref {
	rows := slices.Clone(s.Delivered)
	for _, m := range s.Marks {
		rows = append(rows, m.Ref)
	}
	for _, d := range s.Dead {
		rows = append(rows, d.Ref)
	}
	return rows
}
