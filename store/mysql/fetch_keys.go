package mysql

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/inflight"
)

// The look-up of a key passes all its index entries that the snapshot cannot see, such as the marks
// of a settlement that has not committed. MySQL repeats a subquery for each row, so a fetch reads its
// rows first, and then looks up each of their keys once. Only a single statement has a look-up for each
// row, and is planned only while rows and marks are few and no key recurs (fetch_plan.go).

// keysPerLookUp keeps the list of a statement below 1000, which MariaDB would make into a subquery.
const keysPerLookUp = 900

// checksKeys reports whether the rows count only after their keys were looked up.
func (f *fetch) checksKeys() bool { return f.held || f.floors != nil }

// end sets the rows of closed keys aside, checks that the floors hid no earlier row of any key, and
// ends the snapshot.
func (f *fetch) end(ctx context.Context, c *conn) error {
	ending := statement{text: "COMMIT"}
	if !f.checksKeys() {
		return f.send(ctx, c, ending)
	}
	closed, unchecked := map[storeapi.Key]bool{}, f.out.Rows
	var further []storeapi.Row
	if f.held && slices.ContainsFunc(f.topics, (*topicRead).cutByBytes) {
		err := f.lookUpKeys(ctx, c, f.out.Rows, closed)
		if err != nil {
			return err
		}
		if further, err = f.readFurther(ctx, c, closed); err != nil {
			return err
		}
		unchecked = further
	}
	if err := f.lookUpKeys(ctx, c, unchecked, closed, ending); err != nil {
		return err
	}
	f.setAside(closed)
	f.out.Closed = append(f.out.Closed, slices.DeleteFunc(further, func(r storeapi.Row) bool { return !closed[r.Key] })...)
	return nil
}

// readFurther continues the topics in which rows of closed keys have used up bytes. A mark needs no
// payload, so it reads none, and only the fetch's number of rows bounds it.
func (f *fetch) readFurther(ctx context.Context, c *conn, closed map[storeapi.Key]bool) (further []storeapi.Row, _ error) {
	hasClosed := map[string]bool{}
	for key, isClosed := range closed {
		hasClosed[key.Topic] = hasClosed[key.Topic] || isClosed
	}
	topics := slices.DeleteFunc(slices.Clone(f.topics), func(t *topicRead) bool { return !t.cutByBytes() || !hasClosed[t.name] })
	if len(topics) == 0 || f.rows < len(topics) {
		return nil, nil
	}
	read := func(v row) error {
		if inflight.Has(f.q.Skip, storeapi.IntID(integer(v[0]))) { // its topic has changed
			return nil
		}
		further = append(further, storeapi.Row{})
		return f.decoder.row(v, &further[len(further)-1])
	}
	withoutParts := strings.ReplaceAll(f.db.sql.rows, noLimit, "-1")
	statements := make([]statement, len(topics))
	for i, t := range topics {
		statements[i] = statement{f.nextRows(withoutParts, t, f.rows/len(topics)), read}
	}
	err := f.send(ctx, c, statements...)
	return further, err
}

// lookUpKeys adds to closed the keys of some rows that it lacks, and then runs the last statements.
func (f *fetch) lookUpKeys(ctx context.Context, c *conn, rows []storeapi.Row, closed map[storeapi.Key]bool, last ...statement) error {
	keys := oneOfEachKey(rows)
	maps.DeleteFunc(keys, func(_ int64, key storeapi.Key) bool {
		_, known := closed[key]
		return known
	})
	var statements []statement
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(keys)), keysPerLookUp) {
		statements = append(statements, f.lookUp(ids, keys, closed))
	}
	began := time.Now()
	if err := f.send(ctx, c, append(statements, last...)...); err != nil {
		return err
	}
	if f.floors != nil && len(keys) > 0 {
		f.out.Exempt += f.floorer.checks.exempt(len(keys), time.Since(began))
	}
	return nil
}

// lookUp returns the statement that notes in closed whether the keys of some rows are.
func (f *fetch) lookUp(ids []int64, keys map[int64]storeapi.Key, closed map[storeapi.Key]bool) statement {
	note := func(v row) error {
		closed[keys[integer(v[0])]] = integer(v[len(v)-1]) != 0
		return nil
	}
	rowIDs, rows := make([]storeapi.RowID, len(ids)), make(map[storeapi.Key]int64, len(ids))
	for i, id := range ids {
		rowIDs[i] = storeapi.IntID(id)
		rows[keys[id]] = id
	}
	if f.floors == nil {
		return statement{bind(f.db.sql.closed, hasID(rowIDs)), note}
	}
	isClosed := rawSQL("0")
	if f.held {
		isClosed = rawSQL(f.db.sql.closedKey)
	}
	check := f.floorer.checkKeys(f.floors, rows, nil, isClosed)
	return statement{check.text, func(v row) error {
		if err := check.read(v); err != nil {
			return err
		}
		return note(v)
	}}
}

// setAside moves the rows of closed keys to Closed.
func (f *fetch) setAside(closed map[storeapi.Key]bool) {
	open := f.out.Rows[:0]
	for _, r := range f.out.Rows {
		if !closed[r.Key] {
			open = append(open, r)
			continue
		}
		r.Payload, r.Headers = nil, nil // a mark needs neither
		f.out.Closed = append(f.out.Closed, r)
	}
	clear(f.out.Rows[len(open):])
	f.out.Rows = open
}

// oneOfEachKey returns each key that is not empty, by the id of one of its rows.
func oneOfEachKey(rows []storeapi.Row) map[int64]storeapi.Key {
	keys, seen := map[int64]storeapi.Key{}, map[storeapi.Key]bool{}
	for i := range rows {
		if r := &rows[i]; r.Key.Key != "" && !seen[r.Key] {
			keys[r.ID.Int()] = r.Key
			seen[r.Key] = true
		}
	}
	return keys
}
