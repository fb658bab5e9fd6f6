package mongodb

import (
	"context"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// Ping implements storeapi.Pinger. An ordinary fetch reads the overview and the rows. The check of the
// floors runs beside them. Through a router, a snapshot takes one more trip.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	fetchTrips = 2
	err = s.db.run(ctx, "ping", func(ctx context.Context, db *mongobase.DB) error {
		routed, err := mongobase.Routed(ctx, db)
		if err != nil {
			return err
		}
		if routed {
			fetchTrips++
		}
		return db.Client().Ping(ctx, nil)
	})
	return fetchTrips, err
}
