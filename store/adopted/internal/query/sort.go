package query

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/internal/xslices"
)

// Sorted returns the scan of the rows t that meet a condition, in the order of some expressions.
//
// MySQL copies each JSON value that a statement reads into its sort buffer, and fails if one does
// not fit. There the scan sorts only the keys, and joins each with its row afterwards. The condition
// is repeated, because a locking read sees a newer row than the sort.
func (t *Table) Sorted(where string, order ...string) Scan {
	if !t.sortsDocuments() {
		return t.SortedFew(where, order...)
	}
	var columns, sameRow, sorted []string
	for i, c := range t.ID.Key {
		columns = append(columns, fmt.Sprintf("%s AS sorted_id%d", t.ID.Ref(c), i))
		sameRow = append(sameRow, fmt.Sprintf("%s = s.sorted_id%d", t.ID.Ref(c), i))
	}
	if c := t.ID.Created; c != nil {
		columns, sameRow = append(columns, t.Ref(c.Name)+" AS sorted_at"), append(sameRow, t.Ref(c.Name)+" = s.sorted_at")
	}
	for i, expr := range order {
		columns, sorted = append(columns, fmt.Sprintf("%s AS sorted_by%d", expr, i)), append(sorted, fmt.Sprintf("s.sorted_by%d", i))
	}
	keys := "SELECT " + strings.Join(columns, ", ") + " FROM " + t.Name + " t WHERE " + where
	return Scan{
		From:  " FROM (" + keys + ") s STRAIGHT_JOIN " + t.Name + " t ON " + strings.Join(sameRow, " AND ") + " WHERE " + where,
		Order: strings.Join(sorted, ", "), Terms: sorted,
	}
}

// SortedFew is [Table.Sorted] for a statement whose further conditions find a few rows by an index.
// A random last term makes MySQL sort the statement's result, which has no JSON, in place of the rows.
func (t *Table) SortedFew(where string, order ...string) Scan {
	if t.sortsDocuments() {
		order = append(slices.Clone(order), "RAND()")
	}
	return Scan{From: " FROM " + t.Name + " t WHERE " + where, Order: strings.Join(order, ", "), Terms: order}
}

func (t *Table) sortsDocuments() bool {
	isDocument := func(c dialect.Column) bool { return c.Kind == dialect.KindJSON }
	return t.Dialect.SortsDocuments && slices.ContainsFunc(slices.Collect(maps.Values(t.Catalog.Columns)), isDocument)
}

// InOrder is [Table.Sorted] in the order of delivery.
func (t *Table) InOrder(where string) Scan {
	order := xslices.Map(t.ID.Key, t.ID.Ref)
	if name := t.OrderColumn(); name != "" {
		order = slices.Insert(order, 0, t.Ref(name))
	}
	return t.Sorted(where, order...)
}
