package adopted

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// postgres is the dialect of PostgreSQL 14 and later.
type postgres struct{}

// postgresTable reads the catalog alone, so that it works without rights on the
// table. $1 schema, $2 table.
const postgresTable = `
SELECT json_build_object(
	'columns', (SELECT json_agg(json_build_object('name', a.attname, 'nullable', NOT a.attnotnull,
			'type', format_type(coalesce(nullif(y.typbasetype, 0), y.oid), CASE WHEN y.typbasetype = 0 THEN a.atttypmod END)) ORDER BY a.attnum)
		FROM pg_attribute a JOIN pg_type y ON y.oid = a.atttypid WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped),
	'unique', (SELECT json_agg((SELECT json_agg(a.attname ORDER BY array_position(i.indkey::int2[], a.attnum)) FROM pg_attribute a
			WHERE a.attrelid = c.oid AND a.attnum = ANY((i.indkey::int2[])[0:i.indnkeyatts - 1])))
		FROM pg_index i WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL),
	'predicates', (SELECT json_object_agg(a.attname, (SELECT json_agg(coalesce(pg_get_expr(i.indpred, c.oid), '')) FROM pg_index i
			WHERE i.indrelid = c.oid AND i.indkey[0] = a.attnum))
		FROM pg_attribute a WHERE a.attrelid = c.oid),
	'partial', CASE WHEN c.relkind IN ('r', 'p') THEN row_security_active(c.oid) ELSE false END,
	'lanes', (SELECT pg_encoding_to_char(encoding) = 'UTF8' FROM pg_database WHERE datname = current_database()),
	'inserts', coalesce(pg_stat_get_tuples_inserted(c.oid), 0),
	'deletes', coalesce(pg_stat_get_tuples_deleted(c.oid), 0)
)::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1 AND c.relname = $2 AND c.relkind IN ('r', 'p', 'f', 'v')`

func (postgres) describe(ctx context.Context, q querier, schema, name string) (*table, error) {
	rows, err := query(ctx, q, postgresTable, []any{schema, name}, func(scan func(...any) error) (text string, err error) {
		err = scan(&text)
		return text, err
	})
	if err != nil || len(rows) == 0 {
		return &table{}, err
	}
	var found struct {
		Columns []struct {
			Name, Type string
			Nullable   bool
		}
		Unique           [][]string
		Predicates       map[string][]string
		Partial, Lanes   bool
		Inserts, Deletes int64
	}
	if err := json.Unmarshal([]byte(rows[0]), &found); err != nil {
		return nil, fmt.Errorf("catalog of PostgreSQL: %w", err)
	}
	t := &table{
		columns: map[string]column{}, unique: found.Unique, partial: found.Partial, lanes: found.Lanes,
		inserts: found.Inserts, deletes: found.Deletes, predicates: found.Predicates,
	}
	for _, c := range found.Columns {
		kind, largest := postgresKind(c.Type)
		t.columns[c.Name] = column{name: c.Name, typ: c.Type, kind: kind, nullable: c.Nullable, max: largest}
	}
	return t, nil
}

func postgresKind(typ string) (k kind, largest int64) {
	switch base, _, _ := strings.Cut(typ, "("); base {
	case "smallint":
		return kindInt, math.MaxInt16
	case "integer":
		return kindInt, math.MaxInt32
	case "bigint":
		return kindInt, math.MaxInt64
	case "uuid":
		return kindUUID, 0
	case "bytea":
		return kindBytes, 0
	case "json", "jsonb":
		return kindJSON, 0
	case "boolean":
		return kindBool, 0
	case "date":
		return kindDate, 0
	default:
		switch {
		case strings.HasPrefix(typ, "timestamp") && strings.HasSuffix(typ, "with time zone"):
			return kindTime, 0
		case strings.HasPrefix(typ, "timestamp"):
			return kindLocalTime, 0
		}
		return kindText, 0
	}
}

func (postgres) quote(name string) string { return quoted(`"`, name) }
func (postgres) param(n int) string       { return fmt.Sprintf("$%d", n) }

// The letter keeps backslashes what they are under any setting.
func (postgres) literal(s string) string {
	return "E" + strings.ReplaceAll(quoted("'", s), `\`, `\\`)
}

func (postgres) text(expr string, k kind) string {
	if k == kindBytes {
		return "encode(" + expr + ", 'hex')"
	}
	return "CAST(" + expr + " AS text)"
}

func (d postgres) bytes(expr string, k kind) string {
	if k == kindBytes {
		return expr
	}
	return d.text(expr, k)
}

// size is that of the value as it is stored: reading a compressed document only to
// know its length would cost as much as sending it.
func (postgres) size(expr string, _ kind) string { return "pg_column_size(" + expr + ")" }

// row_to_json keeps the order of the columns and takes any number of them.
func (d postgres) object(columns []column) string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = "t." + d.quote(c.name)
	}
	return "(SELECT CAST(row_to_json(o) AS text) FROM (SELECT " + strings.Join(names, ", ") + ") o)"
}

func (postgres) join(texts []string) string { return "(" + strings.Join(texts, " || ") + ")" }

// Epochs are exact, and the same whatever the session's time zone and style.
func (d postgres) micros(expr string, k kind) string {
	switch k {
	case kindTime, kindLocalTime, kindDate:
		return "CASE WHEN isfinite(" + expr + ") THEN CAST(CAST(extract(epoch FROM " + expr + ") * 1000000 AS bigint) AS text) END"
	}
	return d.text(expr, k)
}

func (postgres) uuid(expr string) string {
	return "replace(" + expr + ", '-', '') ~ '^[0-9A-Fa-f]{32}$'"
}

func (postgres) length(expr string) string { return "octet_length(" + expr + ")" }

func (d postgres) lane(key, id string, k kind) string {
	switch k {
	case kindInt:
		id = "decode(lpad(to_hex(CAST(" + id + " AS bigint)), 32, '0'), 'hex')"
	case kindUUID:
		id = "uuid_send(" + id + ")"
	case kindText:
		id = "decode(replace(" + id + ", '-', ''), 'hex')"
	}
	return "get_byte(sha256(CASE WHEN " + key + " = '' THEN " + id + " ELSE convert_to(" + key + ", 'UTF8') END), 0)"
}

func (postgres) in(expr string, c column, param string) string {
	return expr + " = ANY(CAST(" + param + " AS " + c.typ + "[]))"
}

// notIn is a hashed subplan. ALL with an array is a loop over it before version 15.
func (postgres) notIn(expr string, c column, param string) string {
	return expr + " NOT IN (SELECT unnest(CAST(" + param + " AS " + c.typ + "[])))"
}

// list is an array's text. Ids are digits, letters and hyphens.
func (postgres) list(c column, ids []string) any {
	if c.kind == kindBytes {
		return `{"\\x` + strings.Join(ids, `","\\x`) + `"}`
	}
	return "{" + strings.Join(ids, ",") + "}"
}

// pairs finds rows by the first column of their key, and checks them by a hashed subplan.
// Without IS TRUE that would be a join; and where the statistics say that nothing is unsent,
// one that compares each row of a backlog with each pair.
func (d postgres) pairs(st *stmt, t *table, id, at column, ids, times []string) string {
	if len(ids) == 0 {
		return "false"
	}
	rowID, rowAt := "t."+d.quote(id.name), "t."+d.quote(at.name)
	idList, atList := st.arg(d.list(id, ids)), st.arg(d.list(at, times))
	exact := " AND ((" + rowID + ", " + rowAt + ") IN (SELECT * FROM unnest(CAST(" +
		idList + " AS " + id.typ + "[]), CAST(" + atList + " AS " + at.typ + "[])))) IS TRUE"
	if !slices.ContainsFunc(t.unique, func(key []string) bool { return slices.Index(key, id.name) == 0 }) {
		return d.in(rowAt, at, atList) + exact
	}
	bound := func(text string) string { return "CAST(CAST(" + st.arg(text) + " AS text) AS " + at.typ + ")" }
	partitions := " AND " + rowAt + " BETWEEN " + bound(slices.Min(times)) + " AND " + bound(slices.Max(times))
	return d.in(rowID, id, idList) + partitions + exact
}

// A text that is no such value, as the id of an earlier mapping, is NULL: the cast would
// fail the statement, and with it every fetch.
func (postgres) same(expr string, c column, text string) string {
	of := func(form string) string { return "CASE WHEN " + text + " ~ '^" + form + "$' THEN " + text + " END" }
	switch c.kind {
	case kindBytes:
		return expr + " = decode(" + of("([0-9a-f][0-9a-f])*") + ", 'hex')"
	case kindInt:
		return expr + " = CAST(" + of("-?[0-9]+") + " AS bigint)"
	case kindUUID:
		return expr + " = CAST(" + of("[0-9a-f-]{36}") + " AS uuid)"
	}
	return expr + " = CAST(" + text + " AS " + c.typ + ")"
}

func (postgres) time(k kind, param string) string {
	after := " + CAST(" + param + " AS bigint) * interval '1 microsecond'"
	switch k {
	case kindTime:
		return "timestamptz 'epoch'" + after
	case kindLocalTime:
		return "timestamp 'epoch'" + after
	case kindDate:
		return "CAST(timestamp 'epoch'" + after + " AS date)"
	}
	return param
}

func (d postgres) now() string                 { return d.micros("clock_timestamp()", kindTime) }
func (d postgres) ownTime(param string) string { return d.time(kindTime, param) }

func (postgres) remove(name string) string { return "DELETE FROM " + name + " AS t" }

func (postgres) removeListed(*table, string, column, column, []string, []string) *stmt { return nil }

func (postgres) truth(k kind) string {
	if k == kindBool {
		return "true"
	}
	return "1"
}

func (d postgres) upsert(key, columns []string) string { return onConflict(d, key, columns) }

func onConflict(d dialect, key, columns []string) string {
	set := make([]string, len(columns))
	for i, c := range columns {
		set[i] = d.quote(c) + " = excluded." + d.quote(c)
	}
	return " ON CONFLICT (" + strings.Join(key, ", ") + ") DO UPDATE SET " + strings.Join(set, ", ")
}

func (postgres) isolation() sql.IsolationLevel { return sql.LevelReadCommitted }
func (postgres) snapshot() sql.IsolationLevel  { return sql.LevelRepeatableRead }
func (postgres) lazy() bool                    { return false }
func (postgres) share() string                 { return " FOR KEY SHARE" }

func (postgres) claim() string { return " FOR UPDATE OF t SKIP LOCKED" }

// The planner is kept from reading the whole table for a list of ids: the
// statistics of a table that was empty a moment ago would have it so.
func (postgres) begin() []string {
	return []string{`SELECT set_config('lock_timeout', '5000', true), set_config('enable_seqscan', 'off', true),
		set_config('enable_hashjoin', 'off', true), set_config('enable_mergejoin', 'off', true), set_config('jit', 'off', true), ` + setIdleLimit}
}

func (postgres) beginReading() []string {
	return []string{`SELECT set_config('jit', 'off', true), ` + setIdleLimit}
}

// setIdleLimit frees their table of the locks of a relay that froze between two
// statements. A limit that the server has already is kept.
const setIdleLimit = `set_config('idle_in_transaction_session_timeout',
	coalesce(nullif(current_setting('idle_in_transaction_session_timeout'), '0'), '2min'), true)`

func (postgres) let(after time.Duration) (begin, end string) {
	return fmt.Sprintf("SET LOCAL idle_in_transaction_session_timeout = %d", after.Milliseconds()), ""
}

// A trigger may raise any SQLSTATE, so the classes are listed that are not about a row:
// those of the connection, the login, the transaction, the statement and the server.
func (postgres) rowFault(err error) bool {
	state := sqlState(err)
	return len(state) == 5 && !slices.Contains([]string{"08", "0A", "25", "26", "28", "3D", "3F", "40", "42", "53", "55", "57", "58", "72", "F0", "XX"}, state[:2])
}

func (postgres) reason(err error) error {
	return errors.New("a trigger or constraint refuses it with SQLSTATE " + sqlState(err))
}

func (postgres) missingRight(err error) bool { return sqlState(err) == "42501" }

func (postgres) refused(err error) bool {
	state := sqlState(err)
	return strings.HasPrefix(state, "42") || slices.Contains([]string{"0A000", "3F000", "55000"}, state)
}

func (postgres) stale(err error) bool {
	state := sqlState(err)
	return state == "25006" || strings.HasPrefix(state, "57P") || strings.HasPrefix(state, "08")
}

func sqlState(err error) string {
	var coded interface{ SQLState() string } // of pgx and of lib/pq
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}
