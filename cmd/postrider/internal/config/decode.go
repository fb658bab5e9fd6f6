package config

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/postrider/postrider/internal/text/input"
)

// decode fills the struct, slice, map or value at target from a tree of
// map[string]any, []any and plain values. It goes on after a problem, so that
// all of them are found at once; what could not be read keeps its default.
func decode(value any, target reflect.Value, path string, problems *Problems) {
	switch target.Kind() {
	case reflect.Struct:
		setDefaults(fieldsOf(target.Type()), target)
		decodeStruct(value, target, path, problems)
	case reflect.Slice:
		decodeSlice(value, target, path, problems, nil)
	case reflect.Map:
		decodeMap(value, target, path, problems)
	case reflect.Interface:
		target.Set(reflect.ValueOf(plain(value, spelled.parsed)))
	default:
		if problem := decodeScalar(value, target); problem != "" {
			problems.addUnread(path, "%s", problem)
		}
	}
}

// decodeStruct replaces only the values that the tree names.
func decodeStruct(value any, target reflect.Value, path string, problems *Problems) {
	fields := fieldsOf(target.Type())
	if value == nil {
		return
	}
	tree, ok := value.(map[string]any)
	if !ok {
		problems.addUnread(path, "%s instead of fields", kindOf(value))
		return
	}
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		if !slices.ContainsFunc(fields, func(f field) bool { return f.name == name }) {
			problems.add(join(path, printable(name)), "unknown field%s", cmp.Or(misplaced(name, target.Type()), didYouMean(name, fields)))
		}
	}
	for _, f := range fields {
		item, given := tree[f.name]
		if !given || item == nil { // "retention:" without a value is its default
			continue
		}
		at, slot := join(path, f.name), target.FieldByIndex(f.index)
		if isBlank(item) && f.blankIsDefault(item, slot.Kind()) {
			continue
		}
		if d, ok := reflect.TypeAssert[*Database](target.Addr()); ok {
			d.lingerSet, d.readSet = d.lingerSet || f.name == "linger", d.readSet || f.name == "read"
		}
		if r, ok := reflect.TypeAssert[*Relay](target.Addr()); ok && f.name == "publish_timeout" {
			r.publishTimeoutSet = true
		}
		if section, ok := reflect.TypeAssert[interface{ noteGiven(field string) }](target.Addr()); ok {
			section.noteGiven(f.name)
		}
		before := len(problems.List)
		switch section, branches := reflect.TypeAssert[branching](target.Addr()); {
		case branches && f.name == "branches": // the last field, so the section is complete
			decodeSlice(item, slot, at, problems, section.newBranch())
		case slot.Kind() == reflect.Struct:
			decodeStruct(item, slot, at, problems)
		default:
			decode(f.asWord(item), slot, at, problems)
		}
		if len(problems.List) == before {
			checkTags(f, slot, at, problems)
		}
	}
}

// checkTags checks what a field's tags say about its value.
func checkTags(f field, v reflect.Value, path string, problems *Problems) {
	text := ""
	if v.Kind() == reflect.String {
		text = v.String()
	}
	if lower := strings.ToLower(input.Clean(text)); slices.Contains(f.enum, lower) {
		v.SetString(lower)
		return
	}
	if f.enum != nil && !slices.Contains(f.enum, text) && text != f.byDefault {
		problems.add(path, "must be %s", english.WordSeries(f.enum, "or"))
	}
}

// decodeSlice starts each item from the struct inherited, or from the defaults if that is nil.
func decodeSlice(value any, target reflect.Value, path string, problems *Problems, inherited any) {
	list, ok := value.([]any)
	if _, single := textOf(value); single && target.Type() == reflect.TypeFor[Names]() {
		if isBlank(value) {
			return
		}
		list, ok = []any{value}, true
	}
	if !ok {
		problems.addUnread(path, "%s instead of a list", kindOf(value))
		return
	}
	out := reflect.MakeSlice(target.Type(), len(list), len(list))
	for i, item := range list {
		if inherited == nil {
			decode(item, out.Index(i), index(path, i), problems)
			continue
		}
		out.Index(i).Set(reflect.ValueOf(inherited))
		decodeStruct(item, out.Index(i), index(path, i), problems)
	}
	target.Set(out)
}

// decodeMap reads maps of free names: options, headers, aliases.
func decodeMap(value any, target reflect.Value, path string, problems *Problems) {
	tree, ok := value.(map[string]any)
	if !ok {
		problems.addUnread(path, "%s instead of fields", kindOf(value))
		return
	}
	out := reflect.MakeMap(target.Type())
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		item, slot := tree[name], reflect.New(target.Type().Elem()).Elem()
		if slot.Kind() == reflect.Interface {
			slot.Set(reflect.ValueOf(plain(item, spelled.written))) // an option is read from its text
		} else {
			decode(item, slot, join(path, printable(name)), problems)
		}
		out.SetMapIndex(reflect.ValueOf(name), slot)
	}
	target.Set(out)
}

// plain removes this package's own types from a tree, for settings that take any value.
func plain(value any, choose func(spelled) any) any {
	switch v := value.(type) {
	case spelled:
		return choose(v)
	case Soft:
		return v.Text
	case map[string]any:
		for name := range v {
			v[name] = plain(v[name], choose)
		}
	case []any:
		for i := range v {
			v[i] = plain(v[i], choose)
		}
	case nil:
		return ""
	}
	return value
}

// kindOf names what a value is, without showing it.
func kindOf(value any) string {
	switch v := value.(type) {
	case spelled:
		return kindOf(v.value)
	case nil:
		return "nothing"
	case string, Soft:
		return "a text"
	case bool:
		return "true or false"
	case int, int64, uint64:
		return "a number"
	case float64:
		return "a fraction"
	case []any:
		return "a list"
	case map[string]any:
		return "a group of fields"
	}
	return "a value of another kind"
}
