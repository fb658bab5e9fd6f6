package capture

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

var mysqlSurveyor = surveyor{
	describeLog: describeMySQLLog,
	// The time of the last change is the only trace of a deleted row. The server forgets it at a restart.
	written: func(t TableName) string {
		return fmt.Sprintf(`(EXISTS (SELECT 1 FROM %s) OR EXISTS (SELECT 1 FROM information_schema.tables
    WHERE table_schema = _utf8mb4 x'%x' AND table_name = _utf8mb4 x'%x' AND update_time IS NOT NULL))`, t.quoted(mysql), t.Schema, t.Name)
	},
	// MariaDB has no such cache, and skips the comment.
	freshStatistics: "SET @postrider_fresh = 1 /*!80003 , SESSION information_schema_stats_expiry = 0 */",
	text:            func(column string) string { return "CONCAT(" + column + ")" },
	digest:          "SHA2({}, 256)",
	missedRow: func(id, payload *Column) string {
		return mysqlKeptText(id) + ", IF(" + mysqlKept(mysqlPayloadHeader(payload)) + " = 'n', '', SHA2(payload, 256))"
	},
	payloadDigest: func(c *Column) string { return "COALESCE(SHA2(" + mysqlNew(row{payload: c}).payload + ", 256), '')" },
	address:       mysqlAddress,
	// A large JSON value does not fit into the sort buffer. With this, MySQL sorts the statement's result in place of the rows.
	sortsResult: "0 * RAND()",
	// At a higher level, INSERT … SELECT would lock the application's rows.
	isolation: sql.LevelReadCommitted,
	asTrigger: "SET @postrider_sql_mode = @@sql_mode, SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION'",
	asBefore:  "SET SESSION sql_mode = @postrider_sql_mode",
}

// mysqlAddress lets the server write a row's primary key as literals, which its index can look up.
func mysqlAddress(primaryKey []*Column) address {
	if len(primaryKey) == 0 {
		return address{}
	}
	var names, literals []string
	for _, c := range primaryKey {
		name := mysql.Quote(c.Name)
		literal := "'_utf8mb4 x''', HEX(CONVERT(" + name + " USING utf8mb4)), ''''"
		if c.Binary() {
			literal = "'x''', HEX(" + name + "), ''''"
		} else if integerType.MatchString(c.Type) || c.Type == "decimal" {
			literal = name
		}
		names, literals = append(names, name), append(literals, literal)
	}
	columns := strings.Join(names, ", ")
	return address{
		of: "CONCAT('(', " + strings.Join(literals, ", ',', ") + ", ')')", order: columns,
		among: func(addresses []string) string { return "(" + columns + ") IN (" + strings.Join(addresses, ",") + ")" },
	}
}

// describeMySQLLog applies binlog-do-db and binlog-ignore-db, of which the first overrides the second.
func describeMySQLLog(ctx context.Context, d *Database, _ string, log *Log) error {
	if !log.MayHaveReader {
		return nil
	}
	only, ignored, err := mysqlLogFilters(ctx, d.db, "SHOW BINARY LOG STATUS")
	if err != nil { // MariaDB, and MySQL before 8.2
		only, ignored, err = mysqlLogFilters(ctx, d.db, "SHOW MASTER STATUS")
	}
	if log.FiltersHidden = err != nil; only+ignored == "" {
		return nil
	}
	tables, err := d.Tables(ctx)
	log.Unlogged = map[TableName]bool{}
	for _, t := range tables {
		in := func(list string) bool { return slices.Contains(strings.Split(list, ","), t.Schema) }
		log.Unlogged[t.TableName] = only != "" && !in(only) || only == "" && in(ignored)
	}
	return err
}

func mysqlLogFilters(ctx context.Context, db *sql.DB, query string) (only, ignored string, _ error) {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return "", "", err
	}
	defer rows.Close() //nolint:errcheck // Err reports a failure
	columns, err := rows.Columns()
	if err != nil || !rows.Next() {
		return "", "", cmp.Or(err, rows.Err())
	}
	into := []any{new(any), new(any), &only, &ignored}
	for len(into) < len(columns) {
		into = append(into, new(any))
	}
	err = rows.Scan(into...)
	return only, ignored, err
}
