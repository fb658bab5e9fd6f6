package outbox

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// Names are the names of Postrider's tables in one database. The zero value
// means the defaults.
type Names struct {
	// Schema holds all tables; in MySQL and MariaDB it is a database. Default
	// "public" in PostgreSQL, "main" in SQLite, and the connection's own database
	// in MySQL.
	Schema string
	// Table is the outbox. Default Prefix.
	Table string
	// Prefix begins the name of every other table: <prefix>_delivered,
	// <prefix>_dead and so on. Default "outbox".
	Prefix string
	// Inbox is the table of applied event ids; the consumers' other tables are
	// <inbox>_version, <inbox>_crash and <inbox>_dead. Default "inbox".
	Inbox string
}

// WithDefaults fills the empty fields with the dialect's defaults.
func (n Names) WithDefaults(d Dialect) Names {
	if n.Schema == "" {
		n.Schema = map[Dialect]string{Postgres: "public", SQLite: "main"}[d]
	}
	n.Prefix = cmp.Or(n.Prefix, "outbox")
	n.Table = cmp.Or(n.Table, n.Prefix)
	n.Inbox = cmp.Or(n.Inbox, "inbox")
	return n
}

// Expand replaces the names in double braces of a statement or a migration:
// {{outbox}}, {{delivered}}, {{dead}}, {{hold}}, {{relay}}, {{lane}}, {{control}},
// {{version}}, {{health}}, {{write}}, {{check}}, {{bell}}, {{ring}} and {{inbox}}
// become quoted, schema-qualified names; {{outbox_x}}, {{inbox_x}} and {{delivered_0}} to
// {{delivered_7}} likewise; with "name:" before them they are quoted but not qualified, and
// {{schema}} is the quoted schema. On MySQL, "text:" before any of these gives the name as a string.
//
// Every statement of Postrider is qualified, so it works with an empty
// search_path and several outboxes share one database. Without a schema, which
// only MySQL's can be, names are of the connection's database.
func (n Names) Expand(d Dialect, sql string) string {
	n = n.WithDefaults(d)
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(sql, "{{")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		token, after, closed := strings.Cut(rest, "}}")
		if !closed {
			b.WriteString("{{")
			b.WriteString(rest)
			return b.String()
		}
		b.WriteString(n.token(d, token))
		sql = after
	}
}

func (n Names) token(d Dialect, token string) string {
	if token == "schema" {
		return d.quote(n.Schema)
	}
	if bare, ok := strings.CutPrefix(token, "text:"); ok && d == MySQL {
		if bare == "schema" {
			return mysqlText(n.Schema)
		}
		if name := n.bare(bare); name != "" {
			return mysqlText(name)
		}
	}
	bare, unqualified := strings.CutPrefix(token, "name:")
	name := n.bare(bare)
	if name == "" {
		return "{{" + token + "}}" // not ours: migrations have options of their own
	}
	if unqualified || n.Schema == "" {
		return d.quote(name)
	}
	return d.quote(n.Schema) + "." + d.quote(name)
}

func (n Names) bare(token string) string {
	switch token {
	case "outbox":
		return n.Table
	case "inbox":
		return n.Inbox
	case "delivered", "dead", "hold", "relay", "lane", "control", "version", "health", "write", "check", "bell", "ring":
		return n.Prefix + "_" + token
	}
	if suffix, ok := strings.CutPrefix(token, "delivered_"); ok {
		return n.Prefix + "_delivered_" + suffix
	}
	if suffix, ok := strings.CutPrefix(token, "outbox_"); ok {
		return n.Prefix + "_" + suffix
	}
	if suffix, ok := strings.CutPrefix(token, "inbox_"); ok {
		return n.Inbox + "_" + suffix
	}
	return ""
}

// quote makes a name an identifier. MySQL reads double quotes as a text, unless
// the session says otherwise.
func (d Dialect) quote(name string) string {
	mark := `"`
	if d == MySQL {
		mark = "`"
	}
	return mark + strings.ReplaceAll(name, mark, mark+mark) + mark
}

var plainName = regexp.MustCompile(`^\w+$`)

// mysqlText makes a name a string. It uses no escapes, because they depend on sql_mode.
// Only the schema can be empty, and it is then the connection's database.
func mysqlText(name string) string {
	switch {
	case name == "":
		return "DATABASE()"
	case plainName.MatchString(name):
		return "'" + name + "'"
	}
	return fmt.Sprintf("x'%x'", name)
}

// display is a table's name as messages have it.
func (n Names) display(table string) string { return strings.TrimPrefix(n.Schema+"."+table, ".") }
