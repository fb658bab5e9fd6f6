package mysql

import "context"

// Ping implements storeapi.Pinger. It sends a query, because a proxy answers the protocol's ping itself.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	return max(int(s.topics.trips.Load()), 2), wrap("ping", s.db.run(ctx, work, "DO 0"))
}
