// Package pgcatalog has SQL that queries of PostgreSQL's catalog share.
package pgcatalog

import "strings"

// PlainNames is a condition that is always true. In the WHERE clause of a catalog query, it
// makes format_type and pg_get_expr quote only the names that need quotes, whatever
// quote_all_identifiers says. It lasts until the transaction ends, so it works behind a pooler.
const PlainNames = `set_config('quote_all_identifiers', 'off', true) IS NOT NULL`

// GrantSequence lets a role read the sequence of a column, if it has one. table and role are quoted.
// The server looks up the sequence's name, which a table that was renamed or swapped in does not tell.
func GrantSequence(table, column, role string) string {
	return grant("SELECT", "SEQUENCE", "pg_get_serial_sequence("+literal(table)+", "+literal(column)+")", role)
}

// GrantIfExists returns a statement that grants rights on a table, and does nothing if there is no such table.
// The table and the role are quoted.
func GrantIfExists(rights, table, role string) string {
	return grant(rights, "TABLE", "to_regclass("+literal(table)+")::text", role)
}

func literal(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// grant grants nothing if the expression for the object's name is NULL.
func grant(rights, kind, name, role string) string {
	body := "BEGIN EXECUTE coalesce('GRANT " + rights + " ON " + kind + " ' || " + name + " || " + literal(" TO "+role) + ", ''); END"
	quote := "$$"
	for strings.Contains(body, quote) {
		quote = "$_" + quote[1:]
	}
	return "DO " + quote + body + quote
}
