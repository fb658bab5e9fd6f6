package adopt

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/internal/db/postgres/pgpolicy"
)

// postgresTable describes a table out of the catalog, so that no right on the table
// itself is needed. $1 schema, $2 name.
const postgresTable = `
SELECT json_build_object(
	'Database', current_database(), 'Schema', n.nspname, 'Name', c.relname, 'Role', current_user,
	'Columns', (SELECT json_agg(json_build_object(
			'Name', a.attname, 'Type', format_type(coalesce(nullif(y.typbasetype, 0), y.oid), CASE WHEN y.typbasetype = 0 THEN a.atttypmod END),
			'Nullable', NOT a.attnotnull, 'Default', coalesce(pg_get_expr(d.adbin, d.adrelid), ''),
			'Generated', a.attgenerated <> '',
			'Labels', (SELECT json_agg(e.enumlabel ORDER BY e.enumsortorder) FROM pg_enum e WHERE e.enumtypid IN (y.oid, y.typbasetype)),
			'Sequence', s.seqrelid IS NOT NULL) ORDER BY a.attnum)
		FROM pg_attribute a JOIN pg_type y ON y.oid = a.atttypid
		LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
		LEFT JOIN pg_sequence s ON s.seqrelid = coalesce(
			pg_get_serial_sequence(quote_ident(n.nspname) || '.' || quote_ident(c.relname), a.attname),
			substring(pg_get_expr(d.adbin, d.adrelid) FROM '^nextval\(''(.+)''::regclass\)$'))::regclass
		WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped),
	'Indexes', (SELECT json_agg(json_build_object(
			'Columns', (SELECT json_agg(coalesce(a.attname, '') ORDER BY k.place) FROM unnest((i.indkey::int2[])[0:i.indnkeyatts - 1]) WITH ORDINALITY k(att, place)
				LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.att AND k.att > 0),
			'Unique', i.indisunique, 'Primary', i.indisprimary, 'Where', coalesce(pg_get_expr(i.indpred, i.indrelid), '')))
		FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid),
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
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	var t Table
	if err := json.Unmarshal([]byte(text), &t); err != nil {
		return nil, fmt.Errorf("catalog: %w", err)
	}
	for i := range t.Columns {
		t.Columns[i].kind = postgresKind(t.Columns[i].Type)
	}
	return &t, nil
}

func postgresKind(typ string) kind {
	base, _, _ := strings.Cut(typ, "(")
	switch strings.TrimSpace(base) {
	case "smallint", "integer", "bigint":
		return kindInt
	case "uuid":
		return kindUUID
	case "text", "character varying", "character", "citext", "name", "xml":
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
	if strings.HasPrefix(typ, "timestamp") {
		return kindTime
	}
	return kindOther
}
