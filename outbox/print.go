package outbox

import (
	"fmt"
	"io"
	"regexp"
	"strings"
)

// Format is a migration tool's way to write a file.
type Format string

// The formats that Print writes.
const (
	// FormatGoose has both directions, as goose wants them. A SQL client reads the Down
	// sections as comments. Migrating down needs goose 3.18 or later, and so does skipping
	// what another tool has applied.
	FormatGoose Format = "goose"
	// FormatFlyway is Flyway's V<version>__<name>.sql, up only.
	FormatFlyway Format = "flyway"
	// FormatAtlas is a file of an Atlas migration directory, up only; run
	// "atlas migrate hash" after saving it.
	FormatAtlas Format = "atlas"
	// FormatSQL is plain SQL, up only, for psql, mysql, sqlite3 and any migration tool.
	// It can be run again, and it upgrades the tables of an earlier release. On PostgreSQL
	// and SQLite, each migration is atomic, and leaves the caller's transaction open.
	FormatSQL Format = "sql"
)

// Print writes the migrations of a dialect in a tool's format, each behind a
// comment line with the name that the tool wants the file to have:
//
//	-- file: V1__outbox.sql
func Print(w io.Writer, f Format, d Dialect, n Names, o MigrationOptions) error {
	all, err := templates(d, n, o)
	if err != nil {
		return err
	}
	p := newPrinter(f, d, n)
	for i, t := range all {
		file, body, err := p.render(t)
		if err != nil {
			return err
		}
		if i > 0 {
			file = "\n-- file: " + file
		} else {
			file = "-- file: " + file
		}
		if _, err := io.WriteString(w, file+"\n"+body); err != nil {
			return fmt.Errorf("print migration %s: %w", t.name, err)
		}
	}
	return nil
}

// printer renders consecutive migrations in one format.
type printer struct {
	format Format
	expand func(sql string) string
	ups    repeatable
}

func newPrinter(f Format, d Dialect, n Names) *printer {
	return &printer{f, func(sql string) string { return n.Expand(d, sql) }, repeatable{dialect: d, plain: f == FormatGoose}}
}

const gooseDown = "-- +goose Down\n"

// dropRecord removes the record of "postrider migrate", which would still list the undone migration.
const dropRecord = "DROP TABLE IF EXISTS {{outbox_schema}};\n"

// render returns a migration's file name and text. Flyway and Atlas verify the checksums of
// applied files, so their text of a released migration must never change.
func (p *printer) render(t template) (file, body string, err error) {
	up, down := t.up, t.down
	switch p.format {
	case FormatGoose:
		if !isInbox(t.name) {
			down += dropRecord
		}
		return t.name, hideGuard(p.expand(p.ups.forGoose(up))) + gooseDown + onlyForGoose(p.expand(down)), nil
	case FormatFlyway:
		number, title, _ := strings.Cut(t.name, "_")
		return "V" + strings.TrimLeft(number, "0") + "__" + title, p.expand(withoutAnnotations(up)), nil
	case FormatAtlas:
		return t.name, p.expand(withoutAnnotations(up)), nil
	case FormatSQL:
		return t.name, p.expand(p.ups.forClient(up)), nil
	}
	return "", "", fmt.Errorf("migration format %q: not one of goose, flyway, atlas, sql", string(p.format))
}

// hidden is one block comment to a SQL client. goose replaces the unset variable with its
// default, which closes the comment at once, and it ignores the last line.
const hidden = `-- Only goose 3.18 or later runs this section. A SQL client reads it as a comment.
-- +goose ENVSUB ON
/* ${POSTRIDER_NEVER_SET:-*}/%s
-- +goose ENVSUB OFF
%s-- */
`

// onlyForGoose hides a Down section from SQL clients, which would run it right after the Up
// section and so drop an existing outbox.
func onlyForGoose(down string) string {
	if strings.Contains(down, "*/") {
		return "-- This section is omitted: a name in it would end the comment that hides it from SQL clients.\n"
	}
	return fmt.Sprintf(hidden, " SELECT 1;", down)
}

// hideGuard leaves the DO block around a PostgreSQL migration to goose alone. Tools that parse
// the file, such as sqlc, would not find the tables and functions inside it.
func hideGuard(up string) string {
	if guard := guardPart.FindString(up); strings.Contains(guard, "*/") || strings.Contains(guard, "/*") {
		return up // a name would end or nest the comment
	}
	return guardPart.ReplaceAllStringFunc(up, func(part string) string { return fmt.Sprintf(hiddenInStatement, "", part) })
}

// hiddenInStatement has a second space in each annotation, which goose ignores. Released versions
// of postrider-migrations take any line that begins with "-- +goose" for the end of StatementBegin,
// and would cut the comment into pieces.
var hiddenInStatement = strings.ReplaceAll(hidden, "-- +goose", "--  +goose")

// guardPart matches the text that unlessApplied puts before or after a migration.
var guardPart = regexp.MustCompile(`(?ms)^DO \$postrider_once\$.*?^END IF;\n|^END \$postrider_once\$;\n`)

// withoutAnnotations drops the lines that are meant for goose.
func withoutAnnotations(up string) string {
	var b strings.Builder
	for line := range strings.Lines(up) {
		if !strings.HasPrefix(line, "-- +goose") {
			b.WriteString(line)
		}
	}
	return strings.TrimRight(b.String(), "\n") + "\n"
}

// splitComment cuts off the comment at the head of a file.
func splitComment(text string) (head, rest string) {
	i := 0
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "--") {
			break
		}
		i += len(line)
	}
	return text[:i], text[i:]
}
