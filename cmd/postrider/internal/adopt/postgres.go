package adopt

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/internal/db/postgres/pgpolicy"
	"github.com/postrider/postrider/internal/db/sql/usertable"
)

// postgresTable describes a table out of the catalog, so that no right on the table
// itself is needed. $1 schema, $2 name.
const postgresTable = `
SELECT json_build_object(
	'Database', current_database(), 'Schema', n.nspname, 'Name', c.relname, 'Role', current_user,
	'Checks', (SELECT json_agg(replace(pg_get_constraintdef(k.oid), '(VALUE', '(' || coalesce(quote_ident(a.attname), 'VALUE')))
		FROM pg_constraint k LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.atttypid = k.contypid AND NOT a.attisdropped
		WHERE k.contype = 'c' AND (k.conrelid = c.oid OR a.attname IS NOT NULL)),
	'Partitioned', c.relkind = 'p', 'Unlogged', c.relpersistence = 'u', 'Secured', ` + pgpolicy.Restricted + ` LIKE '%SELECT%',
	'Rights', (SELECT json_agg(r) FROM unnest(ARRAY['SELECT', 'UPDATE', 'DELETE']) r WHERE has_table_privilege(c.oid, r)),
	'Inserts', coalesce(pg_stat_get_tuples_inserted(c.oid), 0), 'Deletes', coalesce(pg_stat_get_tuples_deleted(c.oid), 0)
)::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1 AND c.relname = $2 AND c.relkind IN ('r', 'p') AND ` + pgcatalog.PlainNames

// The queries for a table's neighbours. $1 schema, $2 name.
const (
	postgresNeighbours = `SELECT c.relname, a.attname, format_type(a.atttypid, NULL)
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid
		WHERE n.nspname = $1 AND c.relname <> $2 AND c.relkind IN ('r', 'p') AND NOT c.relispartition AND a.attnum > 0 AND NOT a.attisdropped
			AND ` + pgcatalog.PlainNames + `
		ORDER BY c.relname, a.attnum`
	postgresReferences = `SELECT f.relname, p.relname
		FROM pg_constraint k JOIN pg_class f ON f.oid = k.conrelid JOIN pg_class p ON p.oid = k.confrelid
		JOIN pg_namespace n ON n.oid = k.connamespace WHERE n.nspname = $1 AND $2 IN (f.relname, p.relname)`
)

const postgresZone = `SELECT current_setting('TimeZone'), extract(timezone FROM now())::int,
	extract(timezone FROM now() + interval '91 days')::int, extract(timezone FROM now() + interval '182 days')::int,
	extract(timezone FROM now() + interval '273 days')::int`

func lookPostgres(ctx context.Context, db *sql.DB, schema, name string) (*Table, error) {
	var text string
	err := db.QueryRowContext(ctx, postgresTable, schema, name).Scan(&text)
	if err != nil {
		return nil, err
	}
	var t Table
	if err := json.Unmarshal([]byte(text), &t); err != nil {
		return nil, fmt.Errorf("catalog: %w", err)
	}
	return &t, nil
}

func postgresKind(c usertable.Column) kind {
	base, _, _ := strings.Cut(c.Type, "(")
	switch strings.TrimSpace(base) {
	case "smallint", "integer", "bigint":
		return kindInt
	case "uuid":
		return kindUUID
	case "text", "character varying", "character", "bpchar", "citext", "name", "xml":
		return kindText
	case "json", "jsonb":
		return kindJSON
	case "bytea":
		return kindBytes
	case "boolean":
		return kindBool
	case "date":
		return kindTime
	}
	if strings.HasPrefix(c.Type, "timestamp") {
		return kindTime
	}
	return kindOther
}
