package sqlite

import "context"

// Ping implements storeapi.Pinger. A fetch uses no network.
func (*Store) Ping(context.Context) (fetchTrips int, err error) { return 0, nil }
