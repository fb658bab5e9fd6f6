package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// UnquotedName warns that a flag or a variable may have meant other tables than those in use. The
// libraries remove no quotes, and use the name of a table or a schema exactly as it is.
func UnquotedName(from string) Note {
	return Note{Warning: true, Text: "the quotes or white space around " + from + " are ignored. " +
		"If an application or an earlier release has used the name with them, its events wait in other tables: " +
		"enclose the name in a second pair of another kind to reach those. Otherwise remove them"}
}

// unquoteVariable returns a variable's value without its quotes, and reports whether it had any.
// The CR that an env file with CRLF leaves is never a part of a name, so it does not count.
func unquoteVariable(value string) (text string, changed bool) {
	text = input.Unquote(value)
	return text, text != strings.TrimSuffix(value, "\r")
}

// warnOfUnquotedNames looks at the fields of an expanded tree that name the tables of an outbox.
func (s Sources) warnOfUnquotedNames(tree map[string]any) {
	check := func(list string, fields ...string) {
		for _, item := range listItems(tree[list]) {
			group, _ := item.(map[string]any)
			for _, field := range fields {
				if soft, _ := group[field].(Soft); soft.unquoted != "" {
					s.note(UnquotedName(printable(soft.unquoted)))
				}
			}
		}
	}
	check("databases", "schema", "hub", "table", "prefix")
	check("consumers", "name")
}

// listItems also reads a list that only variables have set, which is a group with indexes as names.
func listItems(list any) []any {
	items, _ := list.([]any)
	group, _ := list.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(group)) {
		items = append(items, group[name])
	}
	return items
}
