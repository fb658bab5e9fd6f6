package adopt

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

// sqlRenderer renders names, values and conditions in the dialect of a table.
type sqlRenderer struct {
	dialect outbox.Dialect
	schema  string
}

func (t *Table) sql() sqlRenderer { return sqlRenderer{t.Dialect, t.Schema} }

// keywords are reserved words that occur as column names.
var keywords = names("key order group offset partition user to from end when index lock read default check desc limit references table release condition")

// quoted is a name as an identifier, with quotes where it needs them.
func (r sqlRenderer) quoted(name string) string {
	if name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == "" && (name[0] < '0' || name[0] > '9') && !slices.Contains(keywords, name) {
		return name
	}
	return r.identifier(name)
}

// identifier is a name in quotes.
func (r sqlRenderer) identifier(name string) string { return sqldialect.For(r.dialect).Quote(name) }

// qualified names a table of the same schema.
func (r sqlRenderer) qualified(name string) string {
	if r.dialect == outbox.SQLite {
		return r.identifier(name)
	}
	return r.identifier(r.schema) + "." + r.identifier(name)
}

// literal renders a value of a column.
func (r sqlRenderer) literal(c *Column, value string) string {
	if (c.kind == kindInt || c.kind == kindBool) && (isNumber(value) || value == "true" || value == "false") {
		return value
	}
	if r.dialect == outbox.MySQL {
		value = strings.ReplaceAll(value, `\`, `\\`)
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

// among is the condition that a column has one of the values. The empty value is NULL.
func (r sqlRenderer) among(c *Column, values []string) string {
	var list []string
	for _, value := range values {
		if value != "" {
			list = append(list, r.literal(c, value))
		}
	}
	name := r.quoted(c.Name)
	condition := name + " IN (" + strings.Join(list, ", ") + ")"
	switch len(list) {
	case 0:
		return name + " IS NULL"
	case 1:
		condition = name + " = " + list[0]
	}
	if len(list) < len(values) {
		return "(" + condition + " OR " + name + " IS NULL)"
	}
	return condition
}

// truth renders true or false for a flag column.
func (r sqlRenderer) truth(c *Column, value bool) string {
	yes, no := "1", "0"
	if c.kind == kindBool && r.dialect == outbox.Postgres {
		yes, no = "true", "false"
	}
	if value {
		return yes
	}
	return no
}

// text is SQL for a column's value as a text.
func (r sqlRenderer) text(c *Column) string {
	name := r.identifier(c.Name)
	switch {
	case r.dialect != outbox.MySQL:
		return "CAST(" + name + " AS text)"
	case c.kind == kindBool:
		name += " + 0" // BIT(1)
	}
	return "CAST(" + name + " AS char)"
}

// nowInUTC is SQL for the current time, to compare with a column that is written in UTC.
func (r sqlRenderer) nowInUTC(c *Column) string {
	switch {
	case r.dialect == outbox.SQLite || !r.lacksZone(c):
		return "CURRENT_TIMESTAMP"
	case r.dialect == outbox.MySQL:
		return "UTC_TIMESTAMP(6)"
	}
	return "(now() AT TIME ZONE 'UTC')"
}

// lacksZone reports whether a column's type lets it hold times without their zone.
func (r sqlRenderer) lacksZone(c *Column) bool {
	switch r.dialect {
	case outbox.Postgres:
		return c.kind == kindTime && !strings.HasSuffix(c.Type, "with time zone")
	case outbox.MySQL:
		return strings.HasPrefix(c.Type, "date")
	}
	return c.kind != kindInt
}

func (r sqlRenderer) falseValues(c *Column) []string {
	if c.Nullable {
		return []string{r.truth(c, false), ""}
	}
	return []string{r.truth(c, false)}
}

// addSentAt and addSequence return the ALTER TABLE clauses that adopt suggests.
func (r sqlRenderer) addSentAt() string {
	if r.dialect == outbox.MySQL {
		return "ADD COLUMN sent_at datetime(6)"
	}
	return "ADD COLUMN sent_at timestamp"
}

func (r sqlRenderer) addSequence(column string) string {
	if r.dialect == outbox.MySQL {
		return "ADD COLUMN " + column + " bigint NOT NULL AUTO_INCREMENT UNIQUE"
	}
	return "ADD COLUMN " + column + " bigint GENERATED ALWAYS AS IDENTITY UNIQUE"
}

// unset is the condition that a flag or a time is not set.
func (t *Table) unset(c *Column) string {
	name := t.sql().quoted(c.Name)
	switch {
	case t.isYesNo(c) && c.Nullable:
		return t.sql().among(c, []string{"N", ""})
	case t.isYesNo(c):
		return t.sql().among(c, []string{"N"})
	case t.isFlag(c) || c.kind == kindInt && (!c.Nullable || t.usesZero(c)):
		return t.sql().among(c, t.sql().falseValues(c))
	case t.usesZero(c):
		return "(" + name + " IS NULL OR " + name + " < '1971-01-01')"
	}
	return name + " IS NULL"
}

// The catalog has defaults, CHECK constraints and index predicates as SQL text. Evidence
// needs only the constants that a column is compared with, so a flat list of tokens without
// casts and punctuation is enough.

// token is a name, a keyword, an operator or a constant.
type token struct {
	text     string
	constant bool
}

var tokenPattern = regexp.MustCompile(`::(?:"[^"]*"|[\w.])+(?: varying| with(?:out)? time zone)?` + // a cast
	`|(?:_\w+|\b[bN])?'(?:[^']|'')*'` + // a string, perhaps with MySQL's character set
	`|"(?:[^"]|"")*"|` + "`[^`]*`" + `|-?\d+\b|[\pL\w]+|<>|!=|[<>]=?|=`)

func tokenize(sql string) (tokens []token) {
	for _, text := range tokenPattern.FindAllString(sql, -1) {
		switch {
		case strings.HasPrefix(text, "::"):
		case strings.HasSuffix(text, "'"):
			inner := text[strings.Index(text, "'")+1 : len(text)-1]
			tokens = append(tokens, token{strings.ReplaceAll(inner, "''", "'"), true})
		case text[0] == '"' || text[0] == '`':
			tokens = append(tokens, token{text: strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)})
		case isNumber(text) || strings.EqualFold(text, "true") || strings.EqualFold(text, "false"):
			tokens = append(tokens, token{strings.ToLower(text), true})
		default:
			tokens = append(tokens, token{text: text})
		}
	}
	return tokens
}

func (t token) is(words ...string) bool {
	return !t.constant && slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, t.text) })
}

func isNumber(text string) bool {
	_, err := strconv.ParseInt(text, 10, 64)
	return err == nil
}

// literals returns the constants at the beginning of the tokens.
func literals(tokens []token) (values []string) {
	for _, t := range tokens {
		if !t.constant {
			break
		}
		values = append(values, t.text)
	}
	return values
}

// mentions reports whether SQL text names a column.
func mentions(sql, column string) bool {
	return slices.ContainsFunc(tokenize(sql), func(t token) bool { return t.is(column) })
}

// compared returns the constants that a column is required to equal, and those that it is
// required to differ from. NULL is the empty value.
func compared(sql, column string) (equal, unequal []string) {
	tokens := tokenize(sql)
	for i, t := range tokens {
		if !t.is(column) {
			continue
		}
		rest, negated, operator := tokens[i+1:], false, false
		for len(rest) > 0 && rest[0].is("=", "<>", "!=", "in", "is", "not", "any", "all", "array") {
			negated = negated || rest[0].is("<>", "!=", "not")
			operator = operator || !rest[0].is("not") // NOT NULL is part of a column's definition
			rest = rest[1:]
		}
		values := literals(rest)
		if len(rest) > 0 && rest[0].is("null") {
			values = []string{""}
		}
		switch {
		case !operator:
		case negated:
			unequal = append(unequal, values...)
		default:
			equal = append(equal, values...)
		}
	}
	return equal, unequal
}

// requiresSet reports whether a condition holds for the rows in which a flag or a time is set,
// and not for those in which it is false or NULL.
func requiresSet(sql string, c *Column) bool {
	equal, unequal := compared(sql, c.Name)
	if len(equal)+len(unequal) > 0 {
		return slices.ContainsFunc(equal, isSetValue) || len(unequal) > 0 && !slices.ContainsFunc(unequal, isSetValue)
	}
	tokens := tokenize(sql)
	i := slices.IndexFunc(tokens, func(t token) bool { return t.is(c.Name) })
	return i == 0 || i > 0 && !tokens[i-1].is("not", "coalesce")
}

// constantDefault returns the column's default if that is a constant.
func (c *Column) constantDefault() (value string, ok bool) {
	tokens := tokenize(c.Default)
	if len(tokens) != 1 {
		return "", false
	}
	// SQLite allows a text without quotes.
	t := tokens[0]
	bare := c.kind == kindText && !strings.Contains(c.Default, "(") && !t.is("null") && !strings.HasPrefix(strings.ToLower(t.text), "current_")
	return t.text, t.constant || bare
}

// declared returns the values that an enum or a CHECK constraint names for a column.
func (t *Table) declared(c *Column) []string {
	values := slices.Clone(c.Labels)
	for _, check := range t.Checks {
		equal, _ := compared(check, c.Name)
		values = append(values, equal...)
	}
	return slices.DeleteFunc(distinct(values), func(v string) bool { return v == "" })
}

// predicates returns the conditions of the partial indexes that name a column.
func (t *Table) predicates(c *Column) (conditions []string) {
	for _, i := range t.Indexes {
		if mentions(i.Where, c.Name) {
			conditions = append(conditions, i.Where)
		}
	}
	return conditions
}

// indexed returns the values of a column that partial indexes hold.
func (t *Table) indexed(c *Column) (values []string) {
	for _, condition := range t.predicates(c) {
		equal, _ := compared(condition, c.Name)
		values = append(values, equal...)
	}
	return distinct(values)
}

// searched reports whether the team has an index for finding rows by a column.
func (t *Table) searched(c *Column) bool {
	return slices.ContainsFunc(t.Indexes, func(i usertable.Index) bool { return first(i.Columns) == c.Name || mentions(i.Where, c.Name) })
}

// distinct keeps the first occurrence of each value.
func distinct(values []string) (out []string) {
	for _, v := range values {
		if !slices.Contains(out, v) {
			out = append(out, v)
		}
	}
	return out
}

// checkClauses returns each CHECK constraint by itself. A text of the catalog is either one
// constraint or a whole CREATE TABLE statement.
func checkClauses(checks []string) (clauses []string) {
	for _, text := range checks {
		if tokens := tokenize(text); len(tokens) == 0 || !tokens[0].is("create") {
			clauses = append(clauses, text)
			continue
		}
		start, depth := -1, 0
		for _, at := range checkPattern.FindAllStringIndex(text, -1) {
			switch part := text[at[0]:at[1]]; {
			case start < 0 && strings.EqualFold(part, "check"):
				start = at[0]
			case start >= 0 && part == "(":
				depth++
			case start >= 0 && part == ")":
				if depth--; depth <= 0 {
					clauses, start, depth = append(clauses, text[start:at[1]]), -1, 0
				}
			}
		}
	}
	return clauses
}

// checkPattern finds quoted texts, parentheses and the keyword CHECK.
var checkPattern = regexp.MustCompile(`'[^']*'|"[^"]*"|` + "`[^`]*`" + `|[()]|(?i:\bcheck\b)`)
