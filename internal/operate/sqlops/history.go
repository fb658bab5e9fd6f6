package sqlops

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// history implements [operate.HistoryReader].
type history struct{ Database }

// Deliveries returns the newest deliveries from since to until, both included, newest
// first. It reads at most limit rows of the history, along the primary key.
func (h history) Deliveries(ctx context.Context, since, until time.Time, limit int) ([]operate.Delivery, error) {
	q, done, err := h.alongIndex(ctx)
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	defer done()
	const due = "(CASE WHEN available_at > queued_at THEN available_at ELSE queued_at END)"
	from := "{{delivered}} WHERE delivered_at >= " + h.sql().Time(since) + " AND delivered_at <= " + h.sql().Time(until)
	text := "SELECT topic, coalesce(" + h.micros(due) + ", " + h.micros("delivered_at") + "), " + h.micros("delivered_at") +
		", coalesce(last_error, '') = $1 FROM " + ownTables{Database: h.Database}.ordered(operate.Delivered, from, " ORDER BY delivered_at DESC LIMIT "+strconv.Itoa(limit))
	all, err := collect(ctx, h.Database, q, func(d *operate.Delivery) []any { return []any{&d.Topic, &d.Due, &d.At, &d.Dropped} }, text, storeapi.DroppedNote)
	if err != nil {
		return nil, fmt.Errorf("history: %w", err)
	}
	topics := map[string]string{} // callers keep the list, so equal topics share one string
	for i, d := range all {
		if _, known := topics[d.Topic]; !known {
			topics[d.Topic] = d.Topic
		}
		all[i] = operate.Delivery{Topic: topics[d.Topic], Due: min(d.Due, d.At), At: d.At, Dropped: d.Dropped}
	}
	return all, nil
}

// Count counts the rows of the history, up to limit.
func (h history) Count(ctx context.Context, limit int) (n int64, err error) {
	text := "SELECT count(*) FROM (SELECT 1 FROM {{delivered}} LIMIT " + strconv.Itoa(limit) + ") counted"
	if err := h.on(h.DB).Row(ctx, text)(&n); err != nil {
		return 0, fmt.Errorf("history: %w", err)
	}
	return n, nil
}

// Tallies needs only the primary key. The mask keeps the sum of large ids from overflowing.
func (h history) Tallies(ctx context.Context, since time.Time) ([]operate.Tally, error) {
	tallies, err := collect(ctx, h.Database, h.DB, func(t *operate.Tally) []any { return []any{&t.Second, &t.Rows, &t.Checksum} },
		"SELECT "+h.sql().Seconds.Of("delivered_at")+", count(*), sum(id & 2147483647) FROM {{delivered}} WHERE "+
			h.everySlot()+"delivered_at >= "+h.sql().Time(since)+" GROUP BY 1 ORDER BY 1")
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	return tallies, nil
}

// alongIndex returns a querier for reading a table by its primary key, and in that order.
// The caller calls done after its query.
func (db Database) alongIndex(ctx context.Context) (q sqldialect.Conn, done func(), err error) {
	return db.reading(ctx, db.sql().IndexScanSetup)
}

// The history's primary key is the time of delivery. There are two ways to find named events
// without reading all of it. PostgreSQL may have an index on the ids in each partition. And a
// UUID of version 7 says when it was made, which is before its event was delivered.

// mostLookups is how many ids are looked up by index. Each one reads all of a BRIN index, so
// for more of them it is faster to read the table once.
const mostLookups = 20

// clockMargin is how far the clock that made an id may be ahead of the database's without
// slowing the search.
const clockMargin = 10 * time.Minute

// countIndexed counts the partitions of the history $1 that have an index on the event id.
const countIndexed = `
SELECT count(DISTINCT i.indrelid) FROM pg_catalog.pg_inherits h
JOIN pg_catalog.pg_index i ON i.indrelid = h.inhrelid AND i.indisvalid AND i.indpred IS NULL
JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0] AND a.attname = 'event_id'
WHERE h.inhparent = pg_catalog.to_regclass($1)`

// lookupSetup makes the planner use those indexes. It rates a BRIN index by the order of the
// values in the table, which says nothing about a bloom filter.
const lookupSetup = `SELECT set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)`

// ReadHistory queries the rows of {{delivered}} that meet an SQL condition, and reports whether
// every event that is looked for has now been found.
type ReadHistory func(q sqldialect.Conn, condition string) (found bool, err error)

// LookUp calls read for the part of the history in which the events that f names should be,
// and then for the older rest if read did not find them. It uses only EventIDs and Rows of f.
func (db Database) LookUp(ctx context.Context, f operate.Filter, read ReadHistory) error {
	const everything = "1 = 1"
	slots := db.sql().HistorySlots
	if slots > 0 && len(f.EventIDs)+len(f.Rows) <= mostLookups {
		var indexed int
		if err := db.on(db.DB).Row(ctx, countIndexed, db.Names.Expand(db.Dialect, "{{delivered}}"))(&indexed); err != nil {
			return fmt.Errorf("indexes of the history: %w", err)
		}
		if indexed >= slots {
			q, done, err := db.reading(ctx, lookupSetup)
			if err != nil {
				return err
			}
			defer done()
			_, err = read(q, everything)
			return err
		}
	}
	made, known := firstMade(f.EventIDs)
	if !known || len(f.Rows) > 0 {
		_, err := read(db.DB, everything)
		return err
	}
	column, since := db.everySlot()+"delivered_at", db.sql().Time(made.Add(-clockMargin))
	found, err := read(db.DB, column+" >= "+since)
	if err == nil && !found {
		_, err = read(db.DB, column+" < "+since)
	}
	return err
}

// everySlot begins a condition on the time so that PostgreSQL's primary key can serve it.
func (db Database) everySlot() string {
	slots := make([]string, db.sql().HistorySlots)
	if len(slots) == 0 {
		return ""
	}
	for slot := range slots {
		slots[slot] = strconv.Itoa(slot)
	}
	return "slot IN (" + strings.Join(slots, ", ") + ") AND "
}

// firstMade returns the earliest time in the ids. known is false unless each has one.
func firstMade(ids []outbox.ID) (first time.Time, known bool) {
	for _, id := range ids {
		made := time.UnixMilli(int64(binary.BigEndian.Uint64(id[:8]) >> 16)).UTC()
		if id[6]>>4 != 7 || !operate.Plausible(made) {
			return time.Time{}, false
		}
		if !known || made.Before(first) {
			first, known = made, true
		}
	}
	return first, known
}
