package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Soft is a text that came from a variable: of the environment, of a ${VAR} in
// the file, or a flag. It is never quoted in a problem, because a wrong variable
// may well hold a password.
type Soft struct {
	Text string
	// From says where it came from, for problems: ${VAR}.
	From string
	// unquoted names a variable in Text that has lost its quotes.
	unquoted string
}

// expand replaces ${VAR} and ${VAR:-default} in every text of the tree.
// $${ stands for ${ itself.
func expand(value any, path string, lookup func(string) (string, bool), problems *Problems) any {
	switch v := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			v[name] = expand(v[name], join(path, name), lookup, problems)
		}
	case []any:
		for i, item := range v {
			v[i] = expand(item, index(path, i), lookup, problems)
		}
	case string:
		return expandText(v, path, lookup, problems)
	}
	return value
}

func expandText(text, path string, lookup func(string) (string, bool), problems *Problems) any {
	var out strings.Builder
	var from, unquoted string
	for rest := text; ; {
		before, after, found := strings.Cut(rest, "${")
		if escaped, ok := strings.CutSuffix(before, "$"); ok && found {
			out.WriteString(escaped + "${")
			rest = after
			continue
		}
		out.WriteString(before)
		if !found {
			break
		}
		inside, tail, closed := strings.Cut(after, "}")
		if !closed {
			problems.addUnread(path, "${ without }")
			return nil // takes the default, so that no second problem follows
		}
		name, fallback, hasFallback := strings.Cut(inside, ":-")
		if !variableName.MatchString(name) {
			problems.addUnread(path, "${...} does not name a variable (write ${NAME}, or $${ for the characters themselves)")
			return nil
		}
		from = "${" + name + "}"
		value, set := lookup(name)
		if bare, changed := unquoteVariable(value); !isPartOfSQL(path, text, inside) || endsInQuotes(out.String()) {
			value = bare
			if changed {
				unquoted = from
			}
		}
		switch {
		case hasFallback && value == "": // as in the shell: :- is for unset and empty
			value = fallback
		case !set:
			problems.addUnset(path, name)
			return nil
		}
		out.WriteString(value)
		rest = tail
	}
	if from == "" {
		return out.String()
	}
	return Soft{Text: out.String(), From: from, unquoted: unquoted}
}

// isPartOfSQL reports whether a variable stands inside a SQL condition, where its quotes make a literal.
// The variable loses them only if it is the whole condition, or if the condition has quotes around it,
// as in state = '${STATE}'.
func isPartOfSQL(path, text, variable string) bool {
	return strings.HasSuffix(path, ".where") && text != "${"+variable+"}"
}

// endsInQuotes reports whether the start of a SQL condition leaves a literal or a quoted name open.
func endsInQuotes(sql string) bool {
	var open rune
	for _, c := range sql {
		switch {
		case c == open:
			open = 0
		case open == 0 && strings.ContainsRune("'\"`", c):
			open = c
		}
	}
	return open != 0
}

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
