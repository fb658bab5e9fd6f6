package mysql

import (
	"context"

	"github.com/postrider/postrider/internal/storeapi"
)

var _ storeapi.Pinger = (*Store)(nil)

// Ping implements storeapi.Pinger. It sends a query, because a proxy answers the protocol's ping itself.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	return max(int(s.topics.trips.Load()), 2), wrap("ping", s.db.run(ctx, work, "DO 0"))
}
