package mysql

import "context"

const (
	selectPlaces = `SELECT places FROM {{outbox_place}} WHERE id = 1`
	upsertPlaces = `INSERT INTO {{outbox_place}} (id, places) VALUES (1, ?) ON DUPLICATE KEY UPDATE places = ?`
)

// Places implements storeapi.Leaser.
func (s *Store) Places(ctx context.Context) (record string, err error) {
	err = s.leaser.transact(ctx, "read the places", func(ctx context.Context, c *conn) error {
		return c.query(ctx, s.db.cfg.expand(selectPlaces), readOne(&record, text))
	})
	return record, err
}

// SetPlaces implements storeapi.Leaser.
func (s *Store) SetPlaces(ctx context.Context, record string) error {
	return s.leaser.transact(ctx, "record the places", func(ctx context.Context, c *conn) error {
		return c.query(ctx, beginWrite+bind(s.db.cfg.expand(upsertPlaces), textValue(record), textValue(record)))
	})
}
