// Package avrojson converts between plain JSON and Avro's binary encoding.
//
// A library parses the schemas and reads and writes the bytes. This package maps the values,
// because Avro's own JSON encoding is not what applications write: it wraps each union, and has
// no readable form for times, decimals and bytes. No error quotes a value.
package avrojson

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/avro"
)

// Schema is a parsed Avro schema. It is safe for concurrent use.
type Schema struct {
	codec *avro.Schema
	root  *node
	// members are the names and aliases of the fields of all records.
	members map[string]bool
}

// node is a type with its references resolved, so a recursive type is a cycle.
type node struct {
	kind string // a primitive type, or record, enum, fixed, array, map or union
	// name identifies the type in a union. It is the full name of a named type, and otherwise the kind.
	name                   string
	aliases                []string // of a record
	logical                string
	size, precision, scale int
	symbols                []string
	fields                 []field
	element                *node   // of an array or a map
	branches               []*node // in the order in which a value tries them
	declared               []*node // the branches in the order of the schema
	annotations            string  // see annotationsOf
}

type field struct {
	name       string
	aliases    []string
	node       *node
	hasDefault bool
}

// Parse parses a schema. references are the schemas that it uses, each after those that it uses itself.
func Parse(text string, references ...string) (*Schema, error) {
	return parseAll(append(slices.Clone(references), text), cleaner{})
}

// ParseWriter is [Parse] for a schema that only decodes. It ignores the defaults, which decoding
// does not use. Older Avro libraries did not check them, so a registry can hold invalid ones.
func ParseWriter(text string, references ...string) (*Schema, error) {
	return parseAll(append(slices.Clone(references), text), cleaner{decodeOnly: true})
}

func parseAll(texts []string, c cleaner) (*Schema, error) {
	var cache avro.SchemaCache
	s, named := &Schema{members: map[string]bool{}}, namedTypes{}
	for _, text := range texts {
		codec, err := cache.Parse(c.clean(text), avro.WithLaxNames(nil)) // registries accept namespaces with hyphens
		if err != nil {
			return nil, err
		}
		s.codec, s.root = codec, named.resolve(codec.Root(), "")
	}
	for _, n := range named {
		for _, f := range n.fields {
			for _, name := range append([]string{f.name}, f.aliases...) {
				s.members[name] = true
			}
		}
	}
	return s, nil
}

// isBare reports whether the whole schema is bytes, which Confluent's serializers write without a length.
func (s *Schema) isBare() bool { return s.root.kind == "bytes" }

// namedTypes are the records, enums and fixed types by their full names.
type namedTypes map[string]*node

func (named namedTypes) resolve(from *avro.SchemaNode, namespace string) *node {
	if known := cmp.Or(named[fullName(namespace, from.Type)], named[from.Type]); known != nil && from.Name == "" {
		return known
	}
	n := &node{kind: from.Type, name: from.Type, size: from.Size, precision: from.Precision, scale: from.Scale, symbols: from.Symbols}
	if from.OkLogicalType() {
		n.logical = from.LogicalType
	}
	if n.kind == "error" {
		n.kind = "record"
	}
	n.annotations = annotationsOf(n.kind, from.Props)
	switch n.kind {
	case "record", "enum", "fixed":
		n.name = fullName(from.Namespace, from.Name)
		named[n.name] = n
		namespace = n.name[:max(strings.LastIndex(n.name, "."), 0)] // a name with dots overrides the attribute
		for _, alias := range from.Aliases {
			n.aliases = append(n.aliases, fullName(namespace, alias))
		}
		for _, f := range from.Fields {
			n.fields = append(n.fields, field{f.Name, f.Aliases, named.resolve(&f.Type, namespace), f.HasDefault})
		}
	case "array":
		n.element = named.resolve(from.Items, namespace)
	case "map":
		n.element = named.resolve(from.Values, namespace)
	case "union":
		for _, branch := range from.Branches {
			n.branches = append(n.branches, named.resolve(&branch, namespace))
		}
		n.declared = slices.Clone(n.branches)
		slices.SortStableFunc(n.branches, func(a, b *node) int { return a.rank() - b.rank() })
	}
	return n
}

func fullName(namespace, name string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return name
	}
	return namespace + "." + name
}

// memberOf returns the name under which an object has a value for the field. An alias is a
// former name.
func (f *field) memberOf(members map[string]any) (name string, present bool) {
	if _, ok := members[f.name]; ok {
		return f.name, true
	}
	for _, alias := range f.aliases {
		if _, ok := members[alias]; ok {
			return alias, true
		}
	}
	return "", false
}

// rank puts last the branches that would round a number or take a word for base64.
func (n *node) rank() int {
	return slices.Index([]string{"double", "float", "fixed", "bytes"}, cmp.Or(n.logical, n.kind))
}

// isNullable reports whether a union has the branch null.
func (n *node) isNullable() bool {
	return slices.ContainsFunc(n.branches, func(b *node) bool { return b.name == "null" })
}

// String names the type for an error message.
func (n *node) String() string {
	if n.kind != "union" {
		return cmp.Or(n.logical, n.name)
	}
	names := make([]string, len(n.branches))
	for i, b := range n.branches {
		names[i] = b.String()
	}
	return strings.Join(names, " or ")
}
