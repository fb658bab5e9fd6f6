package postgres

import (
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// # The short statement
//
// A relay that keeps up finds a few rows or none. The server then spends most of its time on
// building the statement's expressions, which it does for each execution, used or not. So the
// short statement has as few as possible. It reads all topics in one scan, without shares, and
// renders no JSON. Its one column is a record, which spares each branch of the union the columns
// of the others. A row that is too large comes as NULL.
//
// It takes no floors, and cannot leave a topic out without walking over that topic's rows.
//
// Index: outbox_hot, outbox_pkey for the probes, outbox_held for closed keys. Locks: as queryFetch.
//
// Parameters: the first six of queryPlain.
func shortEvents(p fetchParts) string {
	return `(
SELECT CASE WHEN ` + plainSize + ` <= $3::bigint THEN ROW(` + rowColumns + `, ` + p.closed + `) END FROM {{outbox}} o
WHERE ` + hotRows + ` ` + p.lanes + ` AND ` + p.wanted + ` ORDER BY o.topic, o.id LIMIT $2)`
}

func shortOthers(p fetchParts) string {
	return `
UNION ALL
SELECT ROW(o.id, o.event_id) FROM {{outbox}} o WHERE o.id = ANY ($4::bigint[])
UNION ALL
SELECT ROW(c.kind, c.name, c.by, c.reason, c.since, ` + conditionsOfControl + `) FROM ` + p.controls + `
UNION ALL
SELECT `
}

// shortStatus has the clock last, so that the time of all look-ups counts.
const shortStatus = isPrimary + `, statement_timestamp(), clock_timestamp()`

// queryPeek says nothing about what waits or is scheduled.
func queryPeek(p fetchParts) string {
	return shortEvents(p) + shortOthers(p) + `ROW(CASE ` + whenDisarming(p) + ` END, ` + shortStatus + `)`
}

// queryShort adds what a whole fetch tells while nothing falls due: the server, whether any row
// waits for a retry, and the time of the first scheduled row.
//
// Index: also outbox_retry and outbox_scheduled.
func queryShort(p fetchParts) string {
	return `WITH one AS MATERIALIZED ` + shortEvents(p) + ` TABLE one` + shortOthers(p) + `ROW(` + p.identity + `,
	(SELECT true FROM {{outbox}} o WHERE o.held IS NOT NULL AND o.retry_at IS NOT NULL ORDER BY o.retry_at LIMIT 1),
	(SELECT o.available_at FROM {{outbox}} o WHERE ` + scheduledRows + ` AND o.available_at < 'infinity' ORDER BY o.available_at LIMIT 1),
	` + fetchArming(p) + `, ` + shortStatus + `)`
}

// shortRows bounds what queryShort reads in vain when a backlog begins, and the rows in flight
// that it passes over.
const shortRows = 256

// The number of its fields says what a record is.
const (
	probeRecord   = 2
	statusRecord  = 4
	controlRecord = 6
	outlookRecord = 3 + statusRecord
	eventRecord   = len(rowTypes) + 1
)

// readRecord reads a row of the short statement.
func (f *fetchReader) readRecord(row [][]byte) error {
	if row[0] == nil {
		f.incomplete = true
		return nil
	}
	v := make([][]byte, 0, eventRecord)
	fields := pgtype.NewCompositeBinaryScanner(nil, row[0])
	for i := 0; fields.Next(); i++ {
		if fields.FieldCount() == eventRecord && i < len(rowTypes) && !decodes(rowTypes[i], fields.OID()) {
			f.incomplete = true // the general statement reads a domain, and names a column of any other type
			return nil
		}
		v = append(v, fields.Bytes())
	}
	switch {
	case fields.Err() != nil:
		return errResult
	case len(v) == eventRecord:
		return f.readEvent(v[:len(rowTypes)], boolValue(v[len(rowTypes)]))
	case len(v) == probeRecord && len(v[0]) == 8 && len(v[1]) == len(outbox.ID{}):
		id := storeapi.IntID(int8Value(v[0]))
		f.out.Probed[id] = storeapi.Ref{ID: id, EventID: outbox.ID(v[1])}
	case len(v) == controlRecord:
		f.out.Paused = append(f.out.Paused, controlOf(v))
	case len(v) == statusRecord:
		f.readStatus(v)
	case len(v) == outlookRecord:
		f.readOutlook(v)
	default:
		f.incomplete = true
	}
	return nil
}

func controlOf(v [][]byte) storeapi.Control {
	if string(v[0]) != storeapi.ControlBranches {
		return storeapi.Control{Kind: string(v[0]), Name: string(v[1]), By: string(v[2]), Reason: string(v[3]), Since: timestamp(v[4])}
	}
	return recordOf(string(v[1]), string(v[3]), v[5])
}

// readStatus returns the time at which the statement began.
func (f *fetchReader) readStatus(v [][]byte) (began time.Time) {
	began = timestamp(v[2])
	f.status = &fetchStatusRow{Armed: new(boolValue(v[0])), Primary: boolValue(v[1])}
	f.counted = int64(max(f.limit, 1))
	f.setClock(began, timestamp(v[3]))
	return began
}

// readOutlook reads the last row of queryShort. A full result is not fair between topics.
func (f *fetchReader) readOutlook(v [][]byte) {
	began := f.readStatus(v[3:])
	f.status.Server = string(v[0])
	retries, due := boolValue(v[1]), false
	if v[2] != nil {
		f.out.Next = min(timestamp(v[2]).Sub(began), 720*time.Hour) // as in fetchStatus
		due = f.out.Next <= 0
	}
	f.incomplete = f.incomplete || retries || due || f.received >= f.counted
}
