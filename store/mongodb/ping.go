package mongodb

import (
	"context"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
)

var _ relay.Pinger = (*Store)(nil)

// Ping implements relay.Pinger. An ordinary fetch reads the overview and the rows. The check of the
// floors runs beside them.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	return 2, s.db.run(ctx, "ping", func(ctx context.Context, db *mongobase.DB) error { return db.Client().Ping(ctx, nil) })
}
