package adopted

import (
	"context"
	"errors"

	"github.com/postrider/postrider/relay"
)

var _ relay.Sizer = (*Store)(nil)

// DiskBytes implements relay.Sizer: their table with its partitions, and ours.
func (s *Store) DiskBytes(ctx context.Context) (int64, error) {
	own, ok := s.cfg.Own.(relay.Sizer)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	ours, err := own.DiskBytes(ctx)
	if err != nil {
		return 0, err
	}
	theirs, err := s.d.diskBytes(ctx, s.cfg.DB, s.cfg.Schema, s.cfg.Table)
	return ours + theirs, s.wrap("size of", err)
}
