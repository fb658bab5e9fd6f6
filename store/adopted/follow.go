package adopted

import (
	"context"

	"github.com/postrider/postrider/relay/driver"
)

var _ driver.Follower = (*Store)(nil)

// tableFollower is an [Own] that notices a switchover.
type tableFollower interface {
	FollowTables(ctx context.Context, queries ...string) (driver.Switchover, error)
}

// Follow implements driver.Follower. The connections of Config.DB move when those of Config.Own do.
func (s *Store) Follow(ctx context.Context) (driver.Switchover, error) {
	own, ok := s.cfg.Own.(tableFollower)
	if !ok {
		return driver.Switchover{}, nil
	}
	sess, err := s.open()
	if err != nil {
		return driver.Switchover{}, err
	}
	news, err := own.FollowTables(ctx, "SELECT 1 FROM "+sess.table.Name+" t WHERE "+sess.backlog.Filtered())
	if news.Moved {
		s.pool.Reconnect()
	}
	return news, err
}
