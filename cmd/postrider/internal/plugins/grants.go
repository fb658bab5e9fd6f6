package plugins

import (
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume/sqlconsume"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// consumerGrants lets the relay's role use the inbox, if there is a "postrider consume" or a handler.
func consumerGrants(dialect outbox.Dialect, d config.Database, roles Roles, quotedRole string) []string {
	if !d.IsConsumer() && roles.Handler == "" {
		return nil
	}
	return sqlconsume.Grants(dialect, NamesOf(d).WithDefaults(dialect), quotedRole)
}

// mysqlCaptureGrants lets a relay check the captured tables, whose triggers MySQL shows only to
// users with TRIGGER. The tables of a pattern are not known without a connection.
func mysqlCaptureGrants(d config.Database, account string) (statements []string) {
	for _, c := range d.Capture {
		if c.Table == "" {
			continue
		}
		schema, name, qualified := strings.Cut(c.Table, ".")
		if !qualified {
			schema, name = d.Schema, c.Table
		}
		table := sqldialect.MySQL.Quote(name)
		if schema != "" {
			table = sqldialect.MySQL.Quote(schema) + "." + table
		}
		statements = append(statements, "-- Lets the relay check the table's capture trigger.\nGRANT SELECT, TRIGGER ON "+table+" TO "+account)
	}
	return statements
}
