package capture

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

var postgresSurveyor = surveyor{
	describeLog: describePostgresLog,
	// A deleted row keeps its page until a vacuum, and by then the statistics have counted it.
	written: func(t TableName) string {
		return `(SELECT coalesce(sum(pg_relation_size(part) + pg_stat_get_tuples_inserted(part)), 0) > 0
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
    LATERAL (SELECT c.oid UNION SELECT relid::oid FROM pg_partition_tree(c.oid)) parts (part)
    WHERE n.nspname = ` + postgres.Literal(t.Schema) + ` AND c.relname = ` + postgres.Literal(t.Name) + `)`
	},
	text:   func(column string) string { return column + "::text" },
	digest: "encode(sha256({}), 'hex')",
	// In one snapshot a row keeps its place, so no primary key is needed.
	address: func([]*Column) address {
		const of = "(tableoid::text || ctid::text)"
		return address{of: of, order: "tableoid, ctid", among: func(addresses []string) string {
			places := make([]string, len(addresses))
			for i, a := range addresses {
				places[i] = strings.TrimLeft(a, "0123456789") // without the table
			}
			array := func(items []string) string { return `'{"` + strings.Join(items, `","`) + `"}'` }
			return "ctid = ANY (" + array(places) + "::tid[]) AND " + of + " = ANY (" + array(addresses) + "::text[])"
		}}
	},
	isolation:   sql.LevelRepeatableRead,
	insertOrder: "age(xmin) DESC, cmin::text::bigint",
	// Without row security, a policy gives an error instead of hiding rows.
	asTrigger: "SELECT set_config('extra_float_digits', '1', TRUE), set_config('row_security', 'off', TRUE)",
}

const (
	postgresUnusualTables = `
SELECT n.nspname, c.relname, c.relpersistence = 'u', s.srrelid IS NOT NULL, c.relkind = 'p'
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_subscription_rel s ON s.srrelid = c.oid
WHERE c.relkind = 'p' OR c.relkind = 'r' AND (c.relpersistence = 'u' OR s.srrelid IS NOT NULL)`
	// Before PostgreSQL 15, a query cannot name published schemas, row filters or column lists.
	postgresPublication = `
SELECT pubinsert, puballtables OR EXISTS (
    SELECT FROM pg_depend WHERE refobjid = p.oid AND classid = to_regclass('pg_catalog.pg_publication_namespace'))
FROM pg_publication p WHERE pubname = $1`
	postgresPublished = `
SELECT schemaname, tablename, coalesce(to_jsonb(t) ->> 'rowfilter', ''), coalesce(to_jsonb(t) ->> 'attnames', 'null')
FROM pg_publication_tables t WHERE pubname = $1`
)

func describePostgresLog(ctx context.Context, d *Database, publication string, log *Log) error {
	db := d.db
	log.Unlogged, log.Subscribed, log.Partitioned = map[TableName]bool{}, map[TableName]bool{}, map[TableName]bool{}
	var t TableName
	var unlogged, subscribed, partitioned bool
	err := sqldialect.ForEachRow(ctx, db, postgresUnusualTables, nil, []any{&t.Schema, &t.Name, &unlogged, &subscribed, &partitioned}, func() {
		log.Unlogged[t], log.Subscribed[t], log.Partitioned[t] = unlogged, subscribed, partitioned
	})
	if err != nil {
		return err
	}
	p := &Publication{Tables: map[TableName]Published{}}
	if err := db.QueryRowContext(ctx, postgresPublication, publication).Scan(&p.Inserts, &p.Open); errors.Is(err, sql.ErrNoRows) {
		return nil
	} else if err != nil {
		return err
	}
	log.Publication = p
	return sqldialect.Each(ctx, db, postgresPublished, []any{publication}, func(scan sqldialect.Scan) error {
		var t TableName
		var part Published
		var columns []byte
		if err := scan(&t.Schema, &t.Name, &part.RowFilter, &columns); err != nil {
			return err
		}
		err := json.Unmarshal(columns, &part.Columns)
		p.Tables[t] = part
		return err
	})
}
