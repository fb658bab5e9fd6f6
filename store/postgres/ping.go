package postgres

import "context"

// Ping implements storeapi.Pinger.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	conn, err := s.db.acquire(ctx)
	if err != nil {
		return 0, wrap("ping", err)
	}
	err = conn.Value.Ping(ctx)
	s.db.release(conn, err)
	return 1, wrap("ping", err)
}

// Ping implements storeapi.Pinger. A fetch reads the notes, and then each schema that has some.
func (s *Schemas) Ping(ctx context.Context) (fetchTrips int, err error) {
	_, err = s.hub.Ping(ctx)
	return 1 + tenantsPerCall, err
}
