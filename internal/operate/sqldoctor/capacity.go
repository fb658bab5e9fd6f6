package sqldoctor

import (
	"context"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// capacityQueries tell a server from others, and return its limit. SQLite has neither.
var capacityQueries = map[outbox.Dialect]string{
	outbox.Postgres: `SELECT concat(extract(epoch FROM pg_postmaster_start_time()), '/', current_setting('port')), current_setting('max_connections')::int`,
	outbox.MySQL:    `SELECT CONCAT_WS('/', @@global.hostname, @@global.port, @@global.server_id, RIGHT(UUID(), 12)), @@global.max_connections`,
	outbox.SQLite:   `SELECT '', 0`,
}

// Capacity implements doctor.CapacityReader.
func (s Server) Capacity(ctx context.Context) (c doctor.Capacity, err error) {
	query, err := sqldialect.Pick(capacityQueries, s.Dialect)
	if err == nil {
		err = s.DB.QueryRowContext(ctx, query).Scan(&c.Server, &c.Connections)
	}
	return c, err
}
