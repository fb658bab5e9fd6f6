package sqlops

import (
	"context"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// selectHub finds the schema of the function that a tenant's trigger calls. Any role may read these catalogs.
//
// $1 the table of pauses, $2 the trigger's quoted name.
const selectHub = `
SELECT n.nspname::text
FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_proc p ON p.oid = t.tgfoid JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
WHERE t.tgrelid = $1::text::regclass AND t.tgname = (parse_ident($2::text))[1]::name`

// Hub implements [operate.HubFinder].
func (m monitor) Hub(ctx context.Context) (hub string, err error) {
	if m.Dialect != outbox.Postgres {
		return "", nil
	}
	names := []any{m.Names.Expand(m.Dialect, "{{control}}"), m.Names.Expand(m.Dialect, "{{name:outbox_noting}}")}
	err = m.each(ctx, "hub", selectHub, names, func(scan sqldialect.Scan) error { return scan(&hub) })
	return hub, err
}

// Schemas returns the sorted names of the schemas that applications can have.
func (db Database) Schemas(ctx context.Context) ([]string, error) {
	return collect(ctx, db, db.DB, whole[string], "SELECT nspname FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' ORDER BY 1")
}
