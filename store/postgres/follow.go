package postgres

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/relay/driver"
)

var (
	_ driver.Follower = (*Store)(nil)
	_ driver.Follower = (*Schemas)(nil)
)

const (
	queryPending    = "SELECT 1 FROM {{outbox}}"
	queryLatestBeat = "SELECT max(beat) FROM {{relay}}"
)

// Follow implements driver.Follower.
func (s *Store) Follow(ctx context.Context) (driver.Switchover, error) { return s.FollowTables(ctx) }

// FollowTables is Follow for events that also wait in other tables, such as an adopted one. Each
// query selects the number 1 for each undelivered event.
func (s *Store) FollowTables(ctx context.Context, queries ...string) (driver.Switchover, error) {
	r, err := s.db.pool.tracker.CheckOutbox(ctx, switchover.Outbox{
		Pending: strings.Join(append([]string{s.db.cfg.expand(queryPending)}, queries...), " UNION ALL "),
		Beat:    s.db.cfg.expand(queryLatestBeat),
	})
	return r.Switchover, wrap("check for a switchover", err)
}

// Follow implements driver.Follower.
func (s *Schemas) Follow(ctx context.Context) (driver.Switchover, error) {
	var queries []string
	s.mu.Lock()
	for schema := range s.tenants {
		if schema != s.cfg.Hub {
			queries = append(queries, "SELECT 1 FROM "+pgx.Identifier{schema, s.cfg.Names.Table}.Sanitize())
		}
	}
	s.mu.Unlock()
	return s.hub.FollowTables(ctx, queries...)
}
