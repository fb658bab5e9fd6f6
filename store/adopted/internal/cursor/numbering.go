package cursor

// A cursor needs one order for the whole table. If order_by starts again for each key, as the version
// in an event store does, the rows of a new key sort before the cursor and are never sent.
//
// Equal numbers alone prove nothing, because the rows of one transaction or one millisecond may share
// a number that still grows.

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/internal/xslices"
)

const (
	// numberingSample bounds the rows that the check reads.
	numberingSample = 10_000
	// farApart is more than lies between the rows of one transaction.
	farApart = time.Hour
	// lowestClock is the number from which a value is a time since 1970 rather than a count.
	lowestClock = 1_000_000_000
)

// numberedRow is a row of the sample.
type numberedRow struct {
	number  int64
	group   string // within which the number may count
	created time.Time
}

// CheckNumbering refuses an order_by that does not grow over the whole table. It goes by the unique
// indexes and by up to 10,000 rows, so it finds nothing in an empty table without such an index.
func (c *Cursor) CheckNumbering(ctx context.Context) error {
	column := c.Position.Column
	if c.Table.Mapping.OrderBy == "" || !c.Position.counted() {
		return nil
	}
	if column.Serial || c.Table.Catalog.IsUnique(column.Name) {
		return nil
	}
	within := c.countsWithin()
	rows, err := c.sampleNumbers(ctx, within)
	if err != nil {
		return err
	}
	const (
		hint = "order by a number that grows over the whole table, or remove order_by and map created_at; " +
			"if the column is such a number, give it a unique index of its own"
		harm = "a read-only mapping would never send the rows of a new key"
	)
	if number, found := restartedNumber(rows, within != nil); found {
		return mapping.Refuse(hint, "order_by: column %q starts again, because unrelated rows have the number %d: "+harm, column.Name, number)
	}
	if number, found := fallenNumber(rows); found && within != nil {
		return mapping.Refuse(hint, "order_by: column %q starts again, because a later row has the lower number %d: "+harm, column.Name, number)
	}
	showsOneOrder := severalGroups(rows) || slices.ContainsFunc(rows, func(r numberedRow) bool { return r.number >= lowestClock })
	if at := slices.IndexFunc(within, c.mayStartACount); at >= 0 && !showsOneOrder {
		return mapping.Refuse(hint+"; if the other column has a single value, select that in where",
			"order_by: column %q is unique only together with %q, so it may start again: "+harm, column.Name, within[at])
	}
	return nil
}

// mayStartACount reports whether a column may get a new value, such as a key or a tenant, that has its
// own numbers. The time of a row is in a unique index because the table is partitioned by it.
func (c *Cursor) mayStartACount(column string) bool {
	oneValue := regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(column) + "[\"`]?" + `\s*(=|IS\s+NULL|IN\s*\([^,]*\))`)
	return column != c.Table.Mapping.CreatedAt && !oneValue.MatchString(c.Table.Where)
}

func mentions(text, column string) bool {
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(column) + `($|\W)`).MatchString(text)
}

// countsWithin returns the other columns of a unique index such as (aggregate_id, seq). A number that
// leads an index without the key, as in (transaction_id, position), is not counted within the others.
func (c *Cursor) countsWithin() []string {
	m := c.Table.Mapping
	for _, index := range c.Table.Catalog.Unique {
		at := slices.Index(index, m.OrderBy)
		if at < 0 || slices.Contains(index, m.ID) { // as in a table that is partitioned by the number
			continue
		}
		if at > 0 || slices.ContainsFunc(index[1:], func(column string) bool { return mentions(m.Key, column) }) {
			return slices.Delete(slices.Clone(index), at, at+1)
		}
	}
	return nil
}

// sampleNumbers reads rows in any order, because sorting could read the whole table.
func (c *Cursor) sampleNumbers(ctx context.Context, within []string) (rows []numberedRow, _ error) {
	t, m := c.Table, c.Table.Mapping
	group := []string{t.Topic(), t.Key()}
	if within != nil {
		group = xslices.Map(within, t.Text)
	} else if mapping.IsConstant(m.Key) {
		group = []string{t.ID.Raw()}
	}
	query := fmt.Sprintf("SELECT %s, %s, %s FROM %s t WHERE %s%s LIMIT %d", t.Text(m.OrderBy), t.TimeText(m.CreatedAt), strings.Join(group, ", "),
		t.Name, strings.Join(append(t.Readable(), "1 = 1"), " AND "), t.AndWhere(), numberingSample)
	texts := make([]sql.NullString, 2+len(group))
	targets := make([]any, len(texts))
	for i := range texts {
		targets[i] = &texts[i]
	}
	err := sqldialect.ForEachRow(ctx, c.Pool.DB, query, nil, targets, func() {
		if number, err := strconv.ParseInt(texts[0].String, 10, 64); err == nil { // other rows are left out
			rows = append(rows, numberedRow{number, fmt.Sprint(texts[2:]), t.ParseCreated(texts[1].String)})
		}
	})
	return rows, err
}

// restartedNumber returns a number that several groups have counted to. indexed says that a unique
// index declares the groups. Otherwise it must be a counter's first value, or be used far apart in time.
// If a group has it several times, as the version of a commit, groups must share the next number too.
func restartedNumber(rows []numberedRow, indexed bool) (_ int64, found bool) {
	byNumber := map[int64][]numberedRow{}
	for _, r := range rows {
		byNumber[r.number] = append(byNumber[r.number], r)
	}
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		sharing, groups, apart := byNumber[number], map[string]bool{}, false
		for _, r := range sharing {
			groups[r.group] = true
			apart = apart || r.created.Sub(sharing[0].created).Abs() > farApart
		}
		onceInEach := len(sharing) > 1 && len(groups) == len(sharing)
		declared := indexed && number < lowestClock
		isCounter := declared || number <= 1 || apart
		if onceInEach && isCounter {
			return number, true
		}
		if number == 1 && severalGroups(sharing) && severalGroups(byNumber[2]) {
			return number, true
		}
	}
	return 0, false
}

func severalGroups(rows []numberedRow) bool {
	return slices.ContainsFunc(rows, func(r numberedRow) bool { return r.group != rows[0].group })
}

// fallenNumber returns a number that was written long after a higher one. That shows a restart also if
// the groups share no number, as after old rows were deleted.
func fallenNumber(rows []numberedRow) (_ int64, found bool) {
	var highest numberedRow
	for _, r := range rows {
		if r.number > highest.number {
			highest = r
		}
	}
	for _, r := range rows {
		isLater := !highest.created.IsZero() && r.created.Sub(highest.created) > farApart
		if isLater && r.group != highest.group && r.number < min(highest.number, lowestClock) {
			return r.number, true
		}
	}
	return 0, false
}
