package existing

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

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
	set := func(v string) bool { return isSet(c)(Row{c.Name: v}) }
	equal, unequal := compared(sql, c.Name)
	if len(equal)+len(unequal) > 0 {
		return slices.ContainsFunc(equal, set) || len(unequal) > 0 && !slices.ContainsFunc(unequal, set)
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
	// MySQL shows a text without quotes.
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
	return slices.ContainsFunc(t.Indexes, func(i Index) bool { return first(i.Columns) == c.Name || mentions(i.Where, c.Name) })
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
