// Package connect reproduces the encodings of Kafka Connect and Debezium, byte for byte: the
// types of columns, the expansion of JSON payloads, the converters, and topics by regular
// expression. It knows nothing of events, databases or brokers.
package connect

import (
	"slices"
	"strconv"
)

// Type is the type of a [Schema], under the name that JsonConverter gives it.
type Type string

// The types of Kafka Connect that an outbox can produce.
const (
	Int8    Type = "int8"
	Int16   Type = "int16"
	Int32   Type = "int32"
	Int64   Type = "int64"
	Float   Type = "float"
	Double  Type = "double"
	Boolean Type = "boolean"
	String  Type = "string"
	Bytes   Type = "bytes"
	Array   Type = "array"
	Struct  Type = "struct"
)

// Schema describes a value. It does not change once it is in use.
type Schema struct {
	Type     Type
	Optional bool
	// Name and Version identify a logical type. Version is nil or an int64.
	Name       string
	Version    any
	Parameters [][2]string
	Default    any
	Fields     []Field // of a struct
	Items      *Schema // of an array
}

// Field is a member of a struct.
type Field struct {
	Name   string
	Schema *Schema
}

// Data is a value with its schema. The zero value is a tombstone.
type Data struct {
	Schema *Schema
	// Value is nil, a bool, an int64, a float32, a float64, a string, a []byte or a decimal.
	// An array is a []any, and so is a struct, with one value for each field.
	Value any
}

// sameShape compares two schemas of expanded JSON.
func sameShape(a, b *Schema) bool {
	return a == b || a.Type == b.Type && a.Optional == b.Optional && sameShape(a.Items, b.Items) &&
		slices.EqualFunc(a.Fields, b.Fields, func(f, g Field) bool { return f.Name == g.Name && sameShape(f.Schema, g.Schema) })
}

// appendJSON appends the schema as JsonConverter writes it. field is "" outside a struct.
func (s *Schema) appendJSON(dst []byte, field string) []byte {
	dst = appendQuoted(append(dst, `{"type":`...), string(s.Type))
	if s.Type == Array {
		dst = s.Items.appendJSON(append(dst, `,"items":`...), "")
	}
	if s.Type == Struct {
		dst = append(dst, `,"fields":[`...)
		for i, f := range s.Fields {
			dst = f.Schema.appendJSON(separate(dst, i, ","), f.Name)
		}
		dst = append(dst, ']')
	}
	dst = strconv.AppendBool(append(dst, `,"optional":`...), s.Optional)
	if s.Name != "" {
		dst = appendQuoted(append(dst, `,"name":`...), s.Name)
	}
	if s.Version != nil {
		dst = appendJSON(append(dst, `,"version":`...), nil, s.Version)
	}
	if s.Parameters != nil {
		dst = append(dst, `,"parameters":{`...)
		for i, p := range s.Parameters {
			dst = appendQuoted(append(appendQuoted(separate(dst, i, ","), p[0]), ':'), p[1])
		}
		dst = append(dst, '}')
	}
	if s.Default != nil {
		dst = appendJSON(append(dst, `,"default":`...), s, s.Default)
	}
	if field != "" {
		dst = appendQuoted(append(dst, `,"field":`...), field)
	}
	return append(dst, '}')
}

// separate appends a separator before each item but the first.
func separate(dst []byte, index int, separator string) []byte {
	if index == 0 {
		return dst
	}
	return append(dst, separator...)
}
