package sqldoctor

import (
	"cmp"
	"context"
	"regexp"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
)

// listUnique takes the name of a table, and lists its unique indexes in every schema: the schema,
// the index, and a text with its columns, expressions and condition. In PostgreSQL, it includes
// those of single partitions.
var listUnique = map[outbox.Dialect]string{
	outbox.Postgres: `SELECT n.nspname, x.relname,
			(SELECT string_agg(pg_get_indexdef(i.indexrelid, k, true), ', ') FROM generate_series(1, i.indnkeyatts) k)
			|| ' ' || coalesce(pg_get_expr(i.indpred, i.indrelid), '')
		FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid
		JOIN pg_class t ON t.oid = coalesce(pg_partition_root(i.indrelid)::oid, i.indrelid) JOIN pg_namespace n ON n.oid = t.relnamespace
		WHERE t.relname = $1 AND i.indisunique AND NOT x.relispartition ORDER BY 1, 2`,
	outbox.MySQL: `SELECT table_schema, index_name, group_concat(coalesce(column_name, '')) FROM information_schema.statistics
		WHERE table_name = ? AND non_unique = 0 GROUP BY table_schema, index_name ORDER BY 1, 2`,
	outbox.SQLite: `SELECT 'main', l.name, coalesce((SELECT substr(m.sql, instr(m.sql, '(')) FROM sqlite_master m WHERE m.type = 'index' AND m.name = l.name),
			(SELECT group_concat(c.name) FROM pragma_index_info(l.name) c))
		FROM pragma_index_list(?) l WHERE l."unique" ORDER BY 2`,
}

var (
	// tellsCopiesApart matches the two columns in which the copies of an event differ.
	tellsCopiesApart = regexp.MustCompile(`(?i)\b(id|topic)\b`)
	stringLiteral    = regexp.MustCompile(`'[^']*'`)
)

// branches finds what would keep a relay from splitting events: indexes that allow only one row for an event.
func (e *exam) branches(ctx context.Context) error {
	query, err := sqldialect.Pick(listUnique, e.Dialect)
	if err != nil {
		return err
	}
	schemas := cmp.Or(e.Schemas, e.Names.Schema)
	if schemas == "" { // MySQL's default
		if err := e.DB.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&schemas); err != nil {
			return err
		}
	}
	for _, token := range []string{"outbox", "delivered", "dead"} {
		var schema, index, definition string
		table := sqldialect.BareName(e.Names, token)
		err := e.each(ctx, query, []any{table}, []any{&schema, &index, &definition}, func() {
			if naming.MatchTopic(schemas, schema) && !tellsCopiesApart.MatchString(stringLiteral.ReplaceAllString(definition, "")) {
				e.find(doctor.Action, "drop the index, or add the column topic to it",
					"the unique index %s of table %s.%s refuses the copies that branches make of an event", index, schema, table)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}
