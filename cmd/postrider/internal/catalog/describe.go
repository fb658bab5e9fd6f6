package catalog

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// fewEvents is the smallest sample that gets no warning.
const fewEvents = 5

// Description has no value and no name that is data, so that it can be printed.
type Description map[Kind]Entry

// Entry describes the events of one kind.
type Entry struct {
	mode Mode
	// forms counts the events by the form of their payload.
	forms map[string]int
	// payload is nil unless some payload was JSON.
	payload *schema
	notes   []string
}

// schema is the part of JSON Schema that describes a shape.
type schema struct {
	Type        []string           `json:"type"`
	Description string             `json:"description,omitempty"`
	Properties  map[string]*schema `json:"properties,omitempty"`
	Required    []string           `json:"required,omitempty"`
	Additional  *schema            `json:"additionalProperties,omitempty"`
	Items       *schema            `json:"items,omitempty"`
}

// Describe returns what the sample shows.
func (c *Catalog) Describe() Description {
	if c.mode == Strict {
		return c.describeStrictly()
	}
	samples, unsure := c.folded(nil)
	d := Description{}
	for k, s := range samples {
		e := Entry{forms: s.forms}
		if s.payload.values > 0 {
			e.payload = describe(&s.payload, true)
		}
		if s.payload.objects > 0 && s.payload.objects < fewEvents {
			e.notes = append(e.notes, "the sample is too small to tell which fields are optional, or whether a name is data")
		}
		if unsure[k] {
			e.notes = append(e.notes, "the sample is too small to tell whether this topic and similar ones differ in an id")
		}
		if s.forms[formUnread] > 0 {
			e.notes = append(e.notes, "unread payloads are cut off: they are too large or too deep")
		}
		d[k] = e
	}
	return d
}

func describe(s *shape, top bool) *schema {
	out := &schema{Type: s.types.names()}
	if s.cut {
		if s.types&(typeObject|typeArray) != 0 {
			out.Description = "cut off: the payload is too deep or too wide"
		}
		return out
	}
	if s.items != nil {
		out.Items = describe(s.items, false)
	}
	fields, undecided := fieldNames(s, top)
	if undecided {
		out.Description = "members hidden: the sample is too small to tell fields from data"
		return out
	}
	out.Properties = map[string]*schema{}
	for _, name := range fields {
		out.Properties[name] = describe(s.members[name], false)
		if s.members[name].values == s.objects {
			out.Required = append(out.Required, name)
		}
	}
	if others := s.without(out.Properties); others != nil {
		out.Additional = describe(others, false)
	}
	if s.crowded {
		out.Description = "cut off: too many members to list"
	}
	return out
}

// without merges the members that are not among fields. It returns nil if there are none.
func (s *shape) without(fields map[string]*schema) *shape {
	others := s.rest
	for name, member := range s.members {
		if fields[name] == nil {
			others = merge(others, member)
		}
	}
	return others
}

// Mode returns that of the catalog which was described.
func (d Description) Mode() Mode {
	for _, e := range d {
		return e.mode
	}
	return Sampled
}

// Kinds returns the described kinds in order.
func (d Description) Kinds() []Kind { return sortedKinds(d) }

// Summary says how many events of each form the entry rests on.
func (e Entry) Summary() string {
	var parts []string
	for _, form := range slices.Sorted(maps.Keys(e.forms)) {
		parts = append(parts, fmt.Sprintf("%s (%s)", english.Plural(e.forms[form], "event", ""), form))
	}
	return strings.Join(parts, ", ")
}

// Field is one row of an entry's table.
type Field struct {
	Path, Type string
	// Always is "yes" if the field was there whenever its parent was, and otherwise "no". It is
	// empty for the elements of an array and the members of a map.
	Always string
}

// Fields lists the fields of the JSON payloads, and the notes on the entry and its fields.
func (e Entry) Fields() (fields []Field, notes []string) {
	notes = slices.Clone(e.notes)
	var list func(at path, s *schema, always string)
	list = func(at path, s *schema, always string) {
		if s == nil {
			return
		}
		if at != "" || !slices.Equal(s.Type, typeObject.names()) {
			fields = append(fields, Field{at.String(), strings.Join(s.Type, " or "), always})
		}
		if s.Description != "" {
			notes = append(notes, fmt.Sprintf("%s: %s", at, s.Description))
		}
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			required := "no"
			if slices.Contains(s.Required, name) {
				required = "yes"
			}
			list(at.member(name), s.Properties[name], required)
		}
		list(at.member("*"), s.Additional, "")
		list(at+"[]", s.Items, "")
	}
	list("", e.payload, "yes")
	return fields, notes
}

// path is the place of a field, as in lines[].sku. The empty path is the payload itself.
type path string

func (p path) member(name string) path {
	if p == "" {
		return path(name)
	}
	return p + "." + path(name)
}

func (p path) String() string {
	if p == "" {
		return "(payload)"
	}
	return string(p)
}
