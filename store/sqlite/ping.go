package sqlite

import (
	"context"

	"github.com/postrider/postrider/internal/storeapi"
)

var _ storeapi.Pinger = (*Store)(nil)

// Ping implements storeapi.Pinger. A fetch uses no network.
func (*Store) Ping(context.Context) (fetchTrips int, err error) { return 0, nil }
