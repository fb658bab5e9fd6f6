package usertable

import (
	"context"
	"encoding/json"

	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// In selectPostgresColumns, t is the type at the end of a column's domains, and m its modifier.
// A sequence does not rise with a cache or a larger step, because clients then keep blocks of ids.
const selectPostgresColumns = `
SELECT n.nspname, c.relname, c.relkind IN ('f', 'v'), json_build_object(
	'Name', a.attname, 'Number', a.attnum, 'Type', format_type(t.oid, m), 'Domain', t.oid <> a.atttypid,
	'Base', CASE WHEN t.typtype = 'e' THEN 'enum' ELSE t.typname END, 'Character', t.typcategory = 'S',
	'Width', CASE WHEN t.typcategory = 'S' AND m > 4 THEN m - 4 END, 'Scale', (m - 4) & 65535,
	'Precision', CASE WHEN t.typname = 'numeric' THEN (m - 4) >> 16 WHEN m < 0 AND t.typcategory = 'D' THEN 6 ELSE m END,
	'Labels', (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid),
	'Nullable', NOT a.attnotnull, 'Default', pg_get_expr(d.adbin, d.adrelid), 'Generated', a.attgenerated <> '',
	'Primary', EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND a.attnum = ANY (conkey)),
	'Serial', serial, 'Rising', CASE WHEN serial THEN (
		SELECT bool_and(q.seqcache = 1 AND (q.seqincrement = 1 OR q.seqincrement > 1 AND a.attidentity = 'a'))
		FROM pg_sequence q WHERE q.seqrelid IN (
			SELECT objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = c.oid AND refobjsubid = a.attnum AND deptype = 'i'
			UNION ALL SELECT refobjid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid)) END)::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
CROSS JOIN LATERAL (SELECT a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%' AS serial) filled
CROSS JOIN LATERAL (WITH RECURSIVE chain (oid, base, m) AS (
		SELECT oid, typbasetype, greatest(a.atttypmod, typtypmod) FROM pg_type WHERE oid = a.atttypid
		UNION ALL SELECT y.oid, y.typbasetype, greatest(m, y.typtypmod) FROM pg_type y JOIN chain ON y.oid = chain.base)
	SELECT oid, m FROM chain WHERE base = 0 LIMIT 1) resolved
JOIN pg_type t ON t.oid = resolved.oid
WHERE n.nspname IN ({schemas}) AND c.relname IN ({names}) AND c.relkind IN ('r', 'p', 'f', 'v') AND ` + pgcatalog.PlainNames + `
ORDER BY a.attnum`

func postgresColumns(ctx context.Context, q sqldialect.Querier, names []Name) ([]Table, error) {
	return collect(ctx, q, sqldialect.For(outbox.Postgres), selectPostgresColumns, names, func(scan sqldialect.Scan, t *Table, c *Column) error {
		var described []byte
		if err := scan(&t.Schema, &t.Name.Name, &t.Virtual, &described); err != nil {
			return err
		}
		return json.Unmarshal(described, c)
	})
}

const selectPostgresIndexes = `
SELECT i.indexrelid::regclass::text, i.indisunique, i.indisprimary, coalesce(pg_get_expr(i.indpred, c.oid), ''), coalesce(a.attname, '')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_index i ON i.indrelid = c.oid AND i.indisvalid
CROSS JOIN unnest((i.indkey::int2[])[0:i.indnkeyatts - 1]) WITH ORDINALITY k (number, place)
LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.number
WHERE n.nspname = $1 AND c.relname = $2 AND ` + pgcatalog.PlainNames + `
ORDER BY i.indexrelid, k.place`

func postgresIndexes(ctx context.Context, q sqldialect.Querier, t Table) ([]Index, error) {
	return collectIndexes(ctx, q, selectPostgresIndexes, t.Schema, t.Name.Name)
}
