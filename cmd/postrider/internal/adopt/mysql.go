package adopt

import (
	"context"
	"database/sql"
	"errors"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

const (
	mysqlTable = `SELECT table_schema, table_name, coalesce(database(), ''), current_user(), coalesce(create_options, '') LIKE '%partitioned%'
		FROM information_schema.tables
		WHERE table_schema = coalesce(nullif(?, ''), database()) AND table_name = ? AND table_type = 'BASE TABLE'`
	mysqlRights = `SELECT privileges FROM information_schema.columns WHERE table_schema = ? AND table_name = ?
		ORDER BY ordinal_position DESC LIMIT 1`
	mysqlNeighbours = `SELECT table_name, column_name, column_type FROM information_schema.columns
		WHERE table_schema = ? AND table_name <> ? ORDER BY table_name, ordinal_position`
	mysqlZone = `SELECT @@global.time_zone,
		coalesce(timestampdiff(SECOND, q0, convert_tz(q0, '+00:00', @@global.time_zone)), 0),
		coalesce(timestampdiff(SECOND, q1, convert_tz(q1, '+00:00', @@global.time_zone)), 0),
		coalesce(timestampdiff(SECOND, q2, convert_tz(q2, '+00:00', @@global.time_zone)), 0),
		coalesce(timestampdiff(SECOND, q3, convert_tz(q3, '+00:00', @@global.time_zone)), 0)
		FROM (SELECT utc_timestamp() AS q0, utc_timestamp() + INTERVAL 91 DAY AS q1,
			utc_timestamp() + INTERVAL 182 DAY AS q2, utc_timestamp() + INTERVAL 273 DAY AS q3) quarters`
	mysqlReferences = `SELECT table_name, referenced_table_name FROM information_schema.referential_constraints
		WHERE constraint_schema = ? AND ? IN (table_name, referenced_table_name)`
)

// lookMySQL describes a table of MySQL or MariaDB. Their catalog shows what the user has
// a right to, and of the rights those on columns: whether rows can be deleted is left to
// the relay, which says so when it starts.
func lookMySQL(ctx context.Context, db *sql.DB, schema, name string) (*Table, error) {
	t := &Table{Dialect: outbox.MySQL, Rights: []string{"DELETE"}}
	err := db.QueryRowContext(ctx, mysqlTable, schema, name).Scan(&t.Schema, &t.Name, &t.Database, &t.Role, &t.Partitioned)
	if err != nil {
		return nil, err
	}
	var rights string
	if err := db.QueryRowContext(ctx, mysqlRights, t.Schema, t.Name).Scan(&rights); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	for _, right := range []string{"SELECT", "UPDATE"} {
		if strings.Contains(strings.ToUpper(rights), right) {
			t.Rights = append(t.Rights, right)
		}
	}
	// MySQL and MariaDB list CHECK constraints in different views. A user who has privileges
	// on single columns only may not see the definition, and then there is less evidence.
	var create string
	if db.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.sql().qualified(t.Name)).Scan(new(string), &create) == nil {
		t.Checks = []string{create}
	}
	return t, nil
}

func mysqlKind(c usertable.Column) kind {
	typ := strings.ToLower(c.Type)
	base, _, _ := strings.Cut(strings.Fields(typ)[0], "(")
	switch {
	case base == "uuid", typ == "char(36)", typ == "char(32)", typ == "binary(16)":
		return kindUUID
	case typ == "bit(1)":
		return kindBool
	case strings.HasSuffix(base, "int"):
		return kindInt
	case base == "datetime", base == "timestamp", base == "date":
		return kindTime
	case base == "json", base == "longtext" && c.Collation == "utf8mb4_bin": // MariaDB's JSON is that
		return kindJSON
	case strings.HasSuffix(base, "char"), strings.HasSuffix(base, "text"), base == "enum":
		return kindText
	case strings.HasSuffix(base, "binary"), strings.HasSuffix(base, "blob"):
		return kindBytes
	}
	return kindOther
}

// mysqlPrecision is precision for types of MySQL and MariaDB.
func (w *weak) mysqlPrecision() {
	const modify = " (by ALTER TABLE … MODIFY, which wants the whole definition)"
	if c := w.column(w.m.CreatedAt); w.time && c != nil && c.kind == kindTime && !strings.Contains(c.Type, "(") {
		w.add("make it a datetime(6)"+modify, "%s is of type %s: it does not tell the events of a second apart", c.Name, c.Type)
	}
	for _, name := range []string{w.m.CreatedAt, w.m.AvailableAt, w.m.RetryAt} {
		if c := w.column(name); c != nil && strings.HasPrefix(c.Type, "datetime") && w.m.TimeZone == "" {
			w.add("set time_zone if it is not written in UTC, or make it a timestamp(6)"+modify, "%s has no time zone: the relay takes it as UTC, and ages and waits are wrong by the difference if it is not", name)
		}
	}
	if c := w.column(w.m.Payload); c != nil && c.Type == "json" {
		w.add("text or blob, if consumers check signatures or hashes", "%s is json, which sorts keys, drops repeated ones and respells numbers: consumers get that, and not the bytes that were written", c.Name)
	}
	if w.m.IDOf == nil && w.id.kind == kindInt && !strings.HasPrefix(w.id.Type, "bigint") {
		w.add("make it a bigint"+modify, "%s is of type %s: it runs out", w.id.Name, w.id.Type)
	}
}
