package migrate

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// look finds which names are taken.
func (m *Migrator) look(ctx context.Context) (schema.Catalog, error) {
	if m.unknown != nil {
		return schema.Catalog{}, m.unknown
	}
	return schema.ReadCatalog(ctx, schema.SQL{Conn: m.db}, m.sql, m.names)
}

func (m *Migrator) bare(token string) string { return sqldialect.BareName(m.names, token) }

// count counts the rows of a table up to a bound: the question is whether there
// are any, and how bad it is.
func (m *Migrator) count(ctx context.Context, token string) (n int64, err error) {
	query := m.names.Expand(m.dialect, "SELECT count(*) FROM (SELECT 1 FROM {{"+token+"}} LIMIT 1000000) found")
	if err := m.db.QueryRowContext(ctx, query).Scan(&n); err != nil {
		return 0, fmt.Errorf("events in %s: %w", m.bare(token), err)
	}
	if n == 0 && m.kind.checkVisible != nil {
		err = m.kind.checkVisible(ctx, m.db, m.names.Expand(m.dialect, "{{"+token+"}}"))
	}
	return n, err
}

// hidden reports whether the user's privileges keep it from knowing if a table exists.
// MySQL lists only the tables on which a user has a privilege, and refuses a query of any other
// name with the same error, whether or not that table exists.
func (m *Migrator) hidden(ctx context.Context, f schema.Catalog, token string) bool {
	if f.Has(token) || !f.Complete() {
		return false
	}
	_, err := m.count(ctx, token)
	return m.sql.IsDenied(err)
}
