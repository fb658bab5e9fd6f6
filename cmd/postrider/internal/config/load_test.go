package config

import (
	"reflect"
	"testing"
)

func TestLayers_VariablesAreLaidOverTheFile(t *testing.T) {
	t.Parallel()
	type group = map[string]any
	const name = "POSTRIDER_A__B"
	set, value := []string{name + "=x=y"}, Soft{Text: "x=y", From: name}
	for title, c := range map[string]struct {
		file string
		env  []string
		want group
	}{
		"no file":               {"", set, group{"a": group{"b": value}}},
		"a null document":       {"~", set, group{"a": group{"b": value}}},
		"the last one counts":   {"", []string{name + "=1", name + "__C=2", name + "=x=y\r"}, group{"a": group{"b": value}}},
		"other variables":       {"", []string{name, "A__B=1", "POSTRIDER_SERVICE_HOST=h"}, group{}},
		"an alias is a copy":    {"{a: &x {b: 1}, c: *x}", set, group{"a": group{"b": value}, "c": group{"b": 1}}},
		"names of another type": {"a: {404: [{true: 1}], x.y: 2}", set, group{"a": group{"404": []any{group{"true": 1}}, "x.y": 2, "b": value}}},
	} {
		tree, err := parseYAML([]byte(c.file))
		if err != nil {
			t.Fatalf("%s: %v", title, err)
		}
		problems := new(Problems)
		mergeFields(variableTree(c.env), tree, "", problems)
		if err := problems.Err(); err != nil || !reflect.DeepEqual(tree, c.want) {
			t.Errorf("%s: got %v, %v, want %v", title, tree, err, c.want)
		}
	}
}
