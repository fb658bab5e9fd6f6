package adopted

import "context"

// Ping implements storeapi.Pinger. A fetch adds its own queries to those of Config.Own.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	fetchTrips, err = s.cfg.Own.Ping(ctx)
	return fetchTrips + 8, err
}
