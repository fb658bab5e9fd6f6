package config

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/postrider/postrider/internal/text/input"
)

// Schema returns the JSON Schema of the configuration, for editors. It is made
// from the same struct as everything else.
func Schema() []byte {
	root := schemaOf(reflect.TypeFor[Config]())
	root["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	root["title"] = "postrider.yaml"
	text, err := json.MarshalIndent(root, "", "  ")
	if err != nil {
		panic(err) // only maps, texts and numbers
	}
	return append(text, '\n')
}

// numberPattern matches the numbers that [input.Int] reads, and fractions.
const numberPattern = `\+?[0-9][0-9_]*(\.[0-9]*)?([eE][-+]?[0-9]+)?|0[xob][0-9A-Fa-f_]+`

// textPattern matches a text that has one of the forms, is blank, or has a ${VAR} in it.
func textPattern(forms ...string) string {
	return `^\s*(` + strings.Join(forms, "|") + `)?\s*$|\$\{`
}

// wordPattern matches words in any letter case, for which JSON Schema has no flag.
func wordPattern(words []string) string {
	var pattern strings.Builder
	for _, r := range strings.Join(words, "|") {
		if unicode.IsLetter(r) {
			fmt.Fprintf(&pattern, "[%c%c]", r, unicode.ToUpper(r))
		} else {
			pattern.WriteRune(r)
		}
	}
	return textPattern(pattern.String())
}

// schemaOf describes the forms that decode accepts. A test compares the two for every setting.
func schemaOf(t reflect.Type) map[string]any {
	switch {
	case t == reflect.TypeFor[Duration]():
		return map[string]any{
			"type": []any{"integer", "string", "null"}, "minimum": 0, "maximum": 0,
			"pattern": textPattern(`([0-9.]+ *[A-Za-zµ]+,? *(and )?)+`, `[Pp][0-9.WDTHMSwdthms]+`, "0"),
		}
	case t == reflect.TypeFor[Size]():
		return map[string]any{
			"type": []any{"integer", "string", "null"}, "minimum": 0,
			"pattern": textPattern(`[0-9.]+ *([KMGTkmgt]([Ii]?[Bb]|[Ii])|[Bb])`, numberPattern),
		}
	case t == reflect.TypeFor[Names]():
		return map[string]any{"type": []any{"array", "string", "number", "null"}, "items": schemaOf(t.Elem())}
	case t.Kind() == reflect.Struct:
		properties := map[string]any{}
		for _, f := range fieldsOf(t) {
			properties[f.name] = fieldSchema(f, t.FieldByIndex(f.index).Type)
		}
		return map[string]any{"type": []any{"object", "null"}, "additionalProperties": false, "properties": properties}
	case t.Kind() == reflect.Slice:
		return map[string]any{"type": []any{"array", "null"}, "items": schemaOf(t.Elem())}
	case t.Kind() == reflect.Map:
		return map[string]any{"type": []any{"object", "null"}, "additionalProperties": schemaOf(t.Elem())}
	case t.Kind() == reflect.Int:
		return map[string]any{"type": []any{"integer", "string", "null"}, "minimum": 0, "pattern": textPattern(numberPattern)}
	case t.Kind() == reflect.Float64:
		return map[string]any{"type": []any{"number", "string", "null"}, "minimum": 1, "pattern": textPattern(numberPattern)} // a factor
	case t.Kind() == reflect.Bool:
		return map[string]any{
			"type": []any{"boolean", "integer", "string", "null"}, "minimum": 0, "maximum": 1,
			"pattern": wordPattern(append(input.BoolWords(true), input.BoolWords(false)...)),
		}
	case t.Kind() == reflect.String:
		return map[string]any{"type": []any{"string", "number", "null"}}
	}
	return map[string]any{} // an option's value: anything
}

func fieldSchema(f field, t reflect.Type) map[string]any {
	s := schemaOf(t)
	switch {
	case f.enum != nil:
		s = enumSchema(f)
	case f.off:
		s = map[string]any{"anyOf": []any{s, map[string]any{"enum": []any{false}}}}
	}
	s["description"] = f.doc
	if f.byDefault != "" {
		s["default"] = typedDefault(f, t)
	}
	return s
}

// enumSchema lists the values first, so that editors offer them, and then their other forms.
func enumSchema(f field) map[string]any {
	forms, words := []any{map[string]any{"enum": f.enum}}, slices.Clone(f.enum)
	for number, on := range []bool{false, true} {
		if f.hasSwitch(on) {
			forms, words = append(forms, map[string]any{"enum": []any{on, number}}), append(words, input.BoolWords(on)...)
		}
	}
	return map[string]any{"anyOf": append(forms, map[string]any{"type": []any{"string", "null"}, "pattern": wordPattern(words)})}
}

// typedDefault is a default as the schema wants it: numbers and truth values
// are not texts there.
func typedDefault(f field, t reflect.Type) any {
	v := reflect.New(t).Elem()
	if err := setText(v, f.byDefault); err == nil && (t.Kind() == reflect.Bool || t.Kind() == reflect.Float64 || t == reflect.TypeFor[int]()) {
		return v.Interface()
	}
	return f.byDefault
}
