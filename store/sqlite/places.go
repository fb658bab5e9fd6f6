package sqlite

import "context"

const (
	selectPlaces  = `SELECT coalesce((SELECT places FROM {{outbox_place}} WHERE id = 1), '')`
	replacePlaces = `INSERT OR REPLACE INTO {{outbox_place}} (id, places) VALUES (1, ?1)`
)

// Places implements storeapi.Leaser.
func (s *Store) Places(ctx context.Context) (record string, err error) {
	err = s.db.read(ctx, func(tx transaction) error { return tx.QueryRowContext(ctx, s.db.sql(selectPlaces)).Scan(&record) })
	return record, s.db.explain("read the places of outbox", err)
}

// SetPlaces implements storeapi.Leaser.
func (s *Store) SetPlaces(ctx context.Context, record string) error {
	return s.db.explain("record the places of outbox", s.db.execDurably(ctx, replacePlaces, record))
}
