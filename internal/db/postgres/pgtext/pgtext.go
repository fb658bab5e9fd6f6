// Package pgtext makes connections to PostgreSQL agree with Go about text.
package pgtext

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"
)

// SpeakUTF8 has the server convert the texts of each connection, unless its URL names a
// client_encoding; pgx leaves that at the default of the database or the role. A database in
// SQL_ASCII is left alone: one text that is not in UTF-8 would fail the query for all.
func SpeakUTF8(c *pgconn.Config) {
	if c.RuntimeParams["client_encoding"] != "" {
		return
	}
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		if conn.ParameterStatus("client_encoding") == "UTF8" || conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
			return nil
		}
		return conn.Exec(ctx, "SET client_encoding TO 'UTF8'").Close()
	}
}
