package avrojson

import (
	"encoding/json"
	"slices"
	"strings"
)

// Likeness says how far one schema can stand for another.
type Likeness int

// The degrees of likeness, in rising order.
const (
	// Different schemas may read the same bytes as other values.
	Different Likeness = iota
	// Equivalent schemas read the same bytes as the same values. Their records may have other
	// names, and one may lack Kafka Connect's annotations.
	Equivalent
	// Same schemas differ at most in documentation, defaults and aliases.
	Same
)

// Likeness reports how far s can stand for other, which must have no recursive type.
func (s *Schema) Likeness(other *Schema) Likeness { return s.root.likeness(other.root) }

func (n *node) likeness(other *node) Likeness {
	if n.kind != other.kind || n.logical != other.logical || n.size != other.size || n.precision != other.precision || n.scale != other.scale ||
		len(n.fields) != len(other.fields) || len(n.declared) != len(other.declared) || !slices.Equal(n.symbols, other.symbols) ||
		n.annotations != "" && n.annotations != other.annotations {
		return Different
	}
	result := Same
	if n.name != other.name || n.annotations != other.annotations {
		result = Equivalent
	}
	if n.element != nil {
		result = min(result, n.element.likeness(other.element))
	}
	for i, b := range n.declared {
		result = min(result, b.likeness(other.declared[i]))
	}
	for i, f := range n.fields {
		if result == Different || f.name != other.fields[i].name {
			return Different
		}
		result = min(result, f.node.likeness(other.fields[i].node))
	}
	return result
}

// annotationsOf returns the properties with which Kafka Connect gives a type its meaning, such as
// the unit of a long, in a form that can be compared.
func annotationsOf(kind string, properties map[string]any) string {
	kept := map[string]any{}
	for name, value := range properties {
		if strings.HasPrefix(name, "connect.") && name != "connect.doc" && (name != "connect.name" || kind != "record") {
			kept[name] = value
		}
	}
	if len(kept) == 0 {
		return ""
	}
	text, _ := json.Marshal(kept) // parsed JSON cannot fail
	return string(text)
}
