package config

import (
	"reflect"
	"strconv"
	"strings"
	"unicode"

	"github.com/postrider/postrider/internal/text/suggest"
)

// field is a field of a configuration struct with what its tags say.
type field struct {
	index     []int
	name      string
	byDefault string
	enum      []string
	off       bool
	url       bool
	doc       string
}

// fieldsOf reads the tags of a struct, in the order of its fields. The fields of an embedded
// struct count as its own.
func fieldsOf(t reflect.Type) []field {
	fields := make([]field, 0, t.NumField())
	for _, f := range reflect.VisibleFields(t) {
		if !f.IsExported() || f.Anonymous {
			continue
		}
		tag := f.Tag
		fields = append(fields, field{
			index:     f.Index,
			name:      tag.Get("yaml"),
			byDefault: tag.Get("default"),
			enum:      list(tag.Get("enum")),
			off:       tag.Get("off") == "true",
			url:       tag.Get("url") == "true",
			doc:       tag.Get("doc"),
		})
	}
	return fields
}

func list(tag string) []string {
	if tag == "" {
		return nil
	}
	return strings.Split(tag, ",")
}

// setDefaults gives every field of a struct the value that its tag says.
func setDefaults(fields []field, target reflect.Value) {
	for _, f := range fields {
		slot := target.FieldByIndex(f.index)
		switch {
		case slot.Kind() == reflect.Struct:
			setDefaults(fieldsOf(slot.Type()), slot)
		case f.byDefault != "":
			if err := setText(slot, f.byDefault); err != nil {
				panic("config: default of " + f.name + ": " + err.Error()) // a test reads them all
			}
		}
	}
}

// sections are the top-level fields, in order.
func sections() []string {
	var names []string
	for _, f := range fieldsOf(reflect.TypeFor[Config]()) {
		names = append(names, f.name)
	}
	return names
}

// didYouMean names the field that was probably meant.
func didYouMean(name string, fields []field) string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	if meant := suggest.Nearest(name, names); meant != "" {
		return " (did you mean " + meant + "?)"
	}
	return ""
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func index(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

// printable makes a name from the file safe for one line of a terminal, and
// cuts one that is surely no name, since it may hold anything.
func printable(name string) string {
	clean := strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return '?'
		}
		return r
	}, name)
	if len(clean) > 40 || strings.Contains(clean, "://") {
		return "(a long name)"
	}
	return clean
}

// defaults returns a section with the values that its tags say.
func defaults[T any]() T {
	var section T
	v := reflect.ValueOf(&section).Elem()
	setDefaults(fieldsOf(v.Type()), v)
	return section
}
