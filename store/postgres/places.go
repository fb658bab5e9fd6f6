package postgres

import "context"

const (
	selectPlaces = `SELECT places FROM {{outbox_place}} WHERE id = 1`
	upsertPlaces = `INSERT INTO {{outbox_place}} (id, places) VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET places = excluded.places`
)

// Places implements storeapi.Leaser.
func (le *leaser) Places(ctx context.Context) (record string, err error) {
	err = le.db.runLease(ctx, statement{sql: le.db.cfg.expand(selectPlaces), row: readOne(&record, textValue)})
	return record, wrap("read the places", err)
}

// SetPlaces implements storeapi.Leaser.
func (le *leaser) SetPlaces(ctx context.Context, record string) error {
	return wrap("record the places", le.db.runLease(ctx, statement{sql: le.db.cfg.expand(upsertPlaces), params: []param{textParam(record)}}))
}
