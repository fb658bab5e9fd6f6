package connect

import (
	"slices"
	"strings"
)

// Expansion is the event router's table.expand.json.payload. It derives a schema from a JSON
// object, and then fits the object to that schema. If either step fails, the payload stays a string.
//
// The objects of an array get one schema with the members of all. Debezium orders these members
// by a hash that depends on the JVM, and keeps the nested members of only one object. Here the
// members are in the order of their first appearance, and all nested members are kept.
type Expansion struct {
	// KeepNulls and KeepEmptyArrays keep the members that give no clue to their type.
	KeepNulls, KeepEmptyArrays bool
}

// expansionBudget bounds the bytes of an expansion's names and values, because both can grow with
// the square of a payload's size.
const expansionBudget = 64 << 20

// Expand returns the struct that a text holds, or false. name is that of the payload's column.
func (x Expansion) Expand(name, text string) (Data, bool) {
	if !strings.HasPrefix(text, "{") {
		return Data{}, false
	}
	root, ok := parseJSON(text)
	if !ok {
		return Data{}, false
	}
	e := expander{Expansion: x}
	schema := e.infer("", name, &root)
	value := e.fit(schema, &root)
	return Data{schema, value}, !e.failed
}

type expander struct {
	Expansion
	spent  int
	failed bool
}

// require records a failure unless ok, and reports whether the expansion goes on.
func (e *expander) require(ok bool) bool {
	e.failed = e.failed || !ok
	return !e.failed
}

func (e *expander) spend(bytes int) bool {
	e.spent += bytes
	return e.require(e.spent <= expansionBudget)
}

var scalars = map[Type]*Schema{
	Int32: {Type: Int32, Optional: true}, Int64: {Type: Int64, Optional: true}, Double: {Type: Double, Optional: true},
	Boolean: {Type: Boolean, Optional: true}, String: {Type: String, Optional: true}, Bytes: {Type: Bytes, Optional: true},
}

// infer returns the schema of a node, or nil if the node is left out. A struct is named by its path.
func (e *expander) infer(parent, name string, n *node) *Schema {
	switch {
	case n.kind == "" && e.KeepNulls:
		return scalars[Bytes]
	case n.kind == Array && len(n.children) > 0:
		items := e.inferItems(parent, name, n.children)
		e.require(items != nil)
		return &Schema{Type: Array, Optional: true, Items: items}
	case n.kind == Array && e.KeepEmptyArrays:
		return &Schema{Type: Array, Optional: true, Items: scalars[String]}
	case n.kind != Struct || !e.spend(len(parent)+len(name)):
		return scalars[n.kind]
	}
	if parent != "" {
		name = parent + "." + name
	}
	s := &Schema{Type: Struct, Optional: true, Name: name, Fields: make([]Field, 0, len(n.children))}
	for i := range n.children {
		member := &n.children[i]
		if schema := e.infer(name, member.name, member); schema != nil && e.require(member.name != "") {
			s.Fields = append(s.Fields, Field{member.name, schema})
		}
	}
	return s
}

// inferItems goes by the first item that is not null, or by all objects. Fitting finds the items of another type.
func (e *expander) inferItems(parent, name string, items []node) (all *Schema) {
	first := &items[max(0, slices.IndexFunc(items, func(n node) bool { return n.kind != "" }))]
	if first.kind != Struct {
		return e.infer("", "", first)
	}
	for i := range items {
		if items[i].kind != Struct {
			continue
		}
		switch one := e.infer(parent, name, &items[i]); {
		case e.failed:
			return nil
		case all == nil:
			all = one
		case !sameShape(all, one):
			all = e.merge(all, one)
			all.Optional = false // Debezium loses the flag when it merges
		}
	}
	return all
}

// valueBytes is what a struct's field costs besides its name.
const valueBytes = 16

// merge returns a schema with the members of both. Bytes stand for null, and yield to any type.
func (e *expander) merge(a, b *Schema) *Schema {
	switch {
	case a.Type == Bytes:
		return b
	case a.Type != b.Type || !e.spend(valueBytes*len(a.Fields)):
		return a
	case a.Type == Array:
		return &Schema{Type: Array, Optional: true, Items: e.merge(a.Items, b.Items)}
	}
	merged, places := *a, map[string]int{}
	merged.Fields = slices.Clone(a.Fields)
	for i, f := range a.Fields {
		places[f.Name] = i
	}
	for _, f := range b.Fields {
		if i, known := places[f.Name]; known {
			merged.Fields[i].Schema = e.merge(a.Fields[i].Schema, f.Schema)
		} else {
			merged.Fields = append(merged.Fields, f)
		}
	}
	return &merged
}

// fit returns a node's value under a schema. Nothing is converted, not even an int32 to an int64.
func (e *expander) fit(s *Schema, n *node) any {
	if e.failed || !e.require(n.kind == s.Type || n.kind == "" && s.Optional) {
		return nil
	}
	switch n.kind {
	case Array:
		values := make([]any, len(n.children))
		for i := range values {
			values[i] = e.fit(s.Items, &n.children[i])
		}
		return values
	case Struct:
		members := make(map[string]*node, len(n.children))
		for i := range n.children {
			members[n.children[i].name] = &n.children[i]
		}
		values := make([]any, len(s.Fields))
		for i, f := range s.Fields {
			if member := members[f.Name]; e.spend(valueBytes+len(f.Name)) && member != nil {
				values[i] = e.fit(f.Schema, member)
			}
		}
		return values
	default:
		return n.value
	}
}
