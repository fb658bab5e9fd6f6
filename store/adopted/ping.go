package adopted

import (
	"context"
	"errors"

	"github.com/postrider/postrider/internal/storeapi"
)

var _ storeapi.Pinger = (*Store)(nil)

// Ping implements storeapi.Pinger. A fetch adds its own queries to those of Config.Own.
func (s *Store) Ping(ctx context.Context) (fetchTrips int, err error) {
	own, ok := s.cfg.Own.(storeapi.Pinger)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	fetchTrips, err = own.Ping(ctx)
	return fetchTrips + 8, err
}
