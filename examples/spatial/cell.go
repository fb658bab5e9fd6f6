package main

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/uber/h3-go/v4"
)

// A routing key is an H3 cell, or noCell. PostGIS picks the point that stands for a shape
// (place_of) and H3 runs here, so a key that a trigger wrote is at first a place,
// "@latitude longitude". The relay leaves such rows alone until locate has been there.
const (
	resolution = 8
	noCell     = "none"
	located    = `left(routing_key, 1) <> '@'`
)

// cellOf returns the cell of a place, and any other key as it is.
func cellOf(key string) string {
	if !strings.HasPrefix(key, "@") {
		return key
	}
	var at h3.LatLng
	if _, err := fmt.Sscanf(key, "@%g %g", &at.Lat, &at.Lng); err != nil {
		return noCell
	}
	if cell, err := at.Cell(resolution); err == nil {
		return cell.String()
	}
	return noCell
}

// locate gives up to limit events their cells, and returns how many. Two processes that
// meet write the same.
func locate(ctx context.Context, db *sql.DB, limit int) (int, error) {
	rows, err := db.QueryContext(ctx, `SELECT id, routing_key FROM feature_outbox WHERE published_at IS NULL AND NOT `+located+` ORDER BY id LIMIT $1`, limit)
	if err != nil {
		return 0, err
	}
	defer rows.Close() //nolint:errcheck // Err says what went wrong
	var ids []int64
	var cells []string
	for rows.Next() {
		var id int64
		var place string
		if err := rows.Scan(&id, &place); err != nil {
			return 0, err
		}
		ids, cells = append(ids, id), append(cells, cellOf(place))
	}
	if err := rows.Err(); err != nil || len(ids) == 0 {
		return 0, err
	}
	_, err = db.ExecContext(ctx, `UPDATE feature_outbox o SET routing_key = found.cell
		FROM unnest($1::bigint[], $2::text[]) AS found (id, cell) WHERE o.id = found.id`, ids, cells)
	return len(ids), err
}
