package adopted

import (
	"context"
	"database/sql"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
)

// checkBytea refuses a pool that cannot read payloads: with unnamed statements, pgx cannot
// decode what a PostgreSQL server sends under bytea_output = escape.
func checkBytea(ctx context.Context, db *sql.DB, d outbox.Dialect) error {
	if d != outbox.Postgres {
		return nil
	}
	err := db.QueryRowContext(ctx, "SELECT decode('00', 'hex')").Scan(new([]byte))
	if err != nil && strings.Contains(err.Error(), "invalid hex format") { // pgx has no error value
		return mapping.Refuse("add bytea_output=hex to the connection string of Config.DB, or run ALTER ROLE … SET bytea_output = hex for its role",
			"the connections use bytea_output = escape, which their driver cannot read")
	}
	return err
}
