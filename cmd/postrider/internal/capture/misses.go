package capture

import (
	"context"
	"database/sql"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// recordedMisses pairs the misses that a table's trigger has recorded with the rows that a backfill
// finds. The record of a deleted row is all that is left of it, so it must not be forgotten.
type recordedMisses struct {
	// byID has the records by the id of their row, and byPayload the others by the digest of their
	// payload. A record that has neither is never paired.
	byID, byPayload map[string][]string
	// found has the records whose rows were seen.
	found []string
}

// readMisses reads records that [Database.Misses] has returned.
func readMisses(ctx context.Context, d *Database, c config.Capture, ids []string) (*recordedMisses, error) {
	m := &recordedMisses{byID: map[string][]string{}, byPayload: map[string][]string{}}
	for chunk := range slices.Chunk(ids, chunkRows) {
		query := "SELECT id, " + d.surveyor().missedRow(&Column{Name: c.ID}, &Column{Name: c.Payload}) +
			d.expand(" FROM {{outbox}} WHERE id IN (") + strings.Join(chunk, ", ") + ") ORDER BY id"
		var record string
		var id, payload sql.NullString
		err := sqldialect.ForEachRow(ctx, d.db, query, nil, []any{&record, &id, &payload}, func() {
			if id.Valid {
				m.byID[id.String] = append(m.byID[id.String], record)
			} else if payload.Valid {
				m.byPayload[payload.String] = append(m.byPayload[payload.String], record)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}

// see notes a row of the table. A record has a binary id in hexadecimal. Payloads
// can be equal, so a row that has an event does not answer for another by its payload.
func (m *recordedMisses) see(id, payload string, missed bool) {
	if !m.pair(m.byID, id) && !m.pair(m.byID, hex.EncodeToString([]byte(id))) && missed {
		m.pair(m.byPayload, payload)
	}
}

func (m *recordedMisses) pair(records map[string][]string, row string) bool {
	left := records[row]
	if len(left) > 0 {
		m.found, records[row] = append(m.found, left[0]), left[1:]
	}
	return len(left) > 0
}
