package outbox

import (
	"regexp"
	"strings"
)

// A migration tool knows only its own record, and a SQL client keeps none. Either may therefore run
// a migration that was already applied. Released migrations never change, so they are rewritten
// into a repeatable form before their names are expanded. The Python library has the same rules.

var (
	setVersion  = regexp.MustCompile(`(?m)^UPDATE \{\{version\}\} SET version = (\d+).*;$`)
	seedVersion = regexp.MustCompile(`(?m)^INSERT (?:IGNORE )?INTO \{\{version\}\} .*VALUES \(1\);$`)
	createTable = regexp.MustCompile(`(?ms)^CREATE TABLE (?:IF NOT EXISTS )?(\{\{\w+\}\}) \((.*?)^\)`)
	columnName  = regexp.MustCompile(`(?m)^ {4}[a-z_]+ `)
	createAny   = regexp.MustCompile(`(?m)^(CREATE (?:TABLE|VIEW|TRIGGER|(?:UNIQUE )?INDEX)) \{\{`)
)

// storedVersion is the schema version. The row 1000 stands for version 5 if it is alone.
const storedVersion = "(SELECT coalesce(max(nullif(version, 1000)), max(CASE version WHEN 1000 THEN 5 END)) FROM {{version}})"

// keepVersion keeps a repeated migration from lowering the schema version or adding a second row.
// It also hides the row 1000, which is no version: it keeps earlier releases from an outbox with branches.
func keepVersion(up string) string {
	up = setVersion.ReplaceAllString(up, "UPDATE {{version}} SET version = $1 WHERE version < $1\n"+
		"    AND version = (SELECT newest FROM (SELECT max(version) AS newest FROM {{version}}) AS versions);")
	up = strings.ReplaceAll(up, "AS newest FROM {{version}})", "AS newest FROM {{version}} WHERE version < 1000)")
	return seedVersion.ReplaceAllString(up,
		"INSERT INTO {{version}} (version) SELECT 1 FROM (SELECT count(*) AS n FROM {{version}}) AS versions WHERE n = 0;")
}

// repeatable rewrites the Up sections of a dialect, which it must be given in their order.
type repeatable struct {
	dialect Dialect
	// version is the last schema version that a migration has set, or empty.
	version string
	// plain keeps the statements valid without their DO block, which a printed goose file hides from other tools.
	plain bool
}

const gooseUp = "-- +goose Up\n"

// forGoose returns the next Up section with goose's annotations.
func (s *repeatable) forGoose(up string) string {
	head, statements, _ := strings.Cut(up, gooseUp)
	rewritten := s.rewrite(statements)
	if strings.HasPrefix(rewritten, beginOnce) {
		rewritten = "-- +goose StatementBegin\n" + withoutAnnotations(rewritten) + "-- +goose StatementEnd\n\n"
	}
	return head + gooseUp + rewritten
}

// forClient returns the next Up section as a script that is atomic by itself, and that leaves a
// migration tool's transaction open.
func (s *repeatable) forClient(up string) string {
	head, statements := splitComment(withoutAnnotations(up))
	statements = s.rewrite(statements)
	switch s.dialect {
	case MySQL: // Its DDL has no transactions.
	case SQLite: // Outside a transaction, a savepoint begins one.
		statements = "SAVEPOINT postrider;\n" + statements + "RELEASE postrider;\n"
	case Postgres: // A block is one statement.
		if isBlock := strings.HasPrefix(statements, "DO "); !isBlock {
			statements = beginOnce + statements + endOnce
		}
	}
	return head + statements
}

// columnsOf returns the columns in a table's definition. They tell the table from an
// application's own of the same name.
func columnsOf(definition string) []string {
	return strings.Fields(strings.Join(columnName.FindAllString(definition, -1), ""))
}

func (s *repeatable) rewrite(statements string) string {
	if set := setVersion.FindStringSubmatch(statements); set != nil {
		s.version = set[1]
	}
	statements = keepVersion(statements)
	switch s.dialect {
	case MySQL: // Its DDL is already repeatable.
	case SQLite:
		parts := []string{statements}
		for _, table := range createTable.FindAllStringSubmatch(statements, -1) {
			name := table[1] // The query fails if IF NOT EXISTS has skipped a table that is not ours.
			parts = append(parts, "SELECT "+name+"."+strings.Join(columnsOf(table[2]), ", "+name+".")+" FROM "+name+" LIMIT 0;\n")
		}
		statements = createAny.ReplaceAllString(strings.Join(parts, ""), "$1 IF NOT EXISTS {{")
		statements = strings.ReplaceAll(statements, "INSERT INTO {{lane}}", "INSERT OR IGNORE INTO {{lane}}")
	case Postgres:
		statements = s.unlessApplied(statements)
	}
	return statements
}

const beginOnce, endOnce = "DO $postrider_once$ BEGIN\n", "END $postrider_once$;\n"

// unlessApplied skips a whole PostgreSQL migration, because CREATE INDEX IF NOT EXISTS would
// still lock writers out. A migration is recognized by the last table that it creates. One that
// creates none must be repeatable, and is skipped only where it could undo a later version.
func (s *repeatable) unlessApplied(statements string) string {
	var applied string
	switch tables := createTable.FindAllStringSubmatch(statements, -1); {
	case len(tables) > 0:
		last := tables[len(tables)-1]
		applied = "ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($name$" + last[1] + "$name$))\n" +
			"    @> ARRAY['" + strings.Join(columnsOf(last[2]), "', '") + "']"
		if !s.plain {
			statements = keepLeftovers(statements, last[1])
		}
	case s.version != "" && !strings.Contains(statements, "{{inbox"): // The version says nothing about an inbox.
		applied = storedVersion + " > " + s.version
	default:
		return statements
	}
	return beginOnce + "IF " + applied + " THEN\n    RETURN; -- already applied\nEND IF;\n" +
		statements + endOnce
}
