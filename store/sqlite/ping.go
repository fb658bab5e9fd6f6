package sqlite

import (
	"context"

	"github.com/postrider/postrider/relay"
)

var _ relay.Pinger = (*Store)(nil)

// Ping implements relay.Pinger. A fetch uses no network.
func (*Store) Ping(context.Context) (fetchTrips int, err error) { return 0, nil }
