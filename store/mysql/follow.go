package mysql

import (
	"context"
	"strings"

	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/relay/driver"
)

var _ driver.Follower = (*Store)(nil)

// Follow implements driver.Follower.
func (s *Store) Follow(ctx context.Context) (driver.Switchover, error) { return s.FollowTables(ctx) }

// FollowTables is Follow for events that also wait in other tables, such as an adopted one. Each
// query selects the number 1 for each undelivered event.
func (s *Store) FollowTables(ctx context.Context, queries ...string) (driver.Switchover, error) {
	r, err := s.db.tracker.CheckOutbox(ctx, switchover.Outbox{
		Pending: strings.Join(append([]string{s.db.cfg.expand("SELECT 1 FROM {{outbox}}")}, queries...), " UNION ALL "),
		Beat:    s.db.cfg.expand("SELECT CAST(max(beat) AS CHAR) FROM {{relay}}"),
	})
	return r.Switchover, wrap("check for a switchover", err)
}
