package connect

import (
	"encoding/base64"
	"math"
	"strconv"
	"time"
)

// Converter turns a key, a value or a header into bytes.
type Converter string

// The converters, by their names in the configuration.
const (
	AsString     Converter = "string"           // StringConverter
	AsJSON       Converter = "json"             // JsonConverter with schemas.enable=false
	AsJSONSchema Converter = "json_with_schema" // JsonConverter
	AsBytes      Converter = "bytes"            // ByteArrayConverter and BinaryDataConverter
	AsSimple     Converter = "simple"           // SimpleHeaderConverter
)

// Accepts reports whether the converter has a repeatable result for the values of a schema.
// StringConverter has none for bytes and for Java's dates, which depend on the worker.
func (c Converter) Accepts(s *Schema) bool {
	binary := s.Type == Bytes && s.Name != decimalName
	switch c {
	case AsBytes:
		return binary
	case AsString:
		for _, f := range s.Fields {
			if !c.Accepts(f.Schema) {
				return false
			}
		}
		return !binary && s.Name != connectDate && s.Name != connectTimestamp
	default:
		return true
	}
}

// Convert encodes data whose schema the converter accepts. It returns nil for null. size is an
// estimate of the result's length.
func (c Converter) Convert(d Data, size int) []byte {
	isJSON := c == AsJSON || c == AsJSONSchema
	if d.Schema == nil || d.Value == nil && !isJSON {
		return nil
	}
	if raw, ok := d.Value.([]byte); ok && c == AsBytes {
		return raw
	}
	dst := make([]byte, 0, size)
	switch c {
	case AsJSON:
		return appendJSON(dst, d.Schema, d.Value)
	case AsJSONSchema:
		dst = d.Schema.appendJSON(append(dst, `{"schema":`...), "")
		return append(appendJSON(append(dst, `,"payload":`...), d.Schema, d.Value), '}')
	default:
		return appendText(dst, d.Schema, d.Value)
	}
}

// appendJSON appends a value as JsonConverter writes it.
func appendJSON(dst []byte, s *Schema, value any) []byte {
	switch v := value.(type) {
	case string:
		return appendQuoted(dst, v)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case float32:
		return appendJSONFloat(dst, float64(v), 32)
	case float64:
		return appendJSONFloat(dst, v, 64)
	case decimal:
		return appendJSON(dst, s, v.bytes())
	case []byte:
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v), '"')
	case []any:
		if s.Type == Array {
			dst = append(dst, '[')
			for i, item := range v {
				dst = appendJSON(separate(dst, i, ","), s.Items, item)
			}
			return append(dst, ']')
		}
		dst = append(dst, '{')
		for i, f := range s.Fields {
			dst = appendJSON(append(appendQuoted(separate(dst, i, ","), f.Name), ':'), f.Schema, v[i])
		}
		return append(dst, '}')
	}
	return appendText(dst, s, value)
}

func appendJSONFloat(dst []byte, f float64, bits int) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(appendFloat(append(dst, '"'), f, bits), '"')
	}
	return appendFloat(dst, f, bits)
}

// appendText appends a value as StringConverter and SimpleHeaderConverter write it. They agree
// on all values that both are given.
func appendText(dst []byte, s *Schema, value any) []byte {
	switch v := value.(type) {
	case string:
		return appendUTF8(dst, v)
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		switch s.Name {
		case connectDate:
			return appendDate(dst, v*millisPerDay)
		case connectTimestamp:
			return appendDate(dst, v)
		}
		return strconv.AppendInt(dst, v, 10)
	case float32:
		return appendFloat(dst, float64(v), 32)
	case float64:
		return appendFloat(dst, v, 64)
	case decimal:
		return append(dst, v.String()...)
	case []byte:
		return base64.StdEncoding.AppendEncode(dst, v)
	case []any:
		if s.Type == Struct {
			return appendStruct(dst, s, v)
		}
		dst = append(dst, '[')
		for i, item := range v {
			dst = appendText(separate(dst, i, ", "), s.Items, item)
		}
		return append(dst, ']')
	}
	return append(dst, "null"...)
}

func appendStruct(dst []byte, s *Schema, values []any) []byte {
	dst = append(dst, "Struct{"...)
	start := len(dst)
	for i, f := range s.Fields {
		if values[i] != nil {
			dst = appendText(append(appendUTF8(separate(dst, len(dst)-start, ","), f.Name), '='), f.Schema, values[i])
		}
	}
	return append(dst, '}')
}

const millisPerDay = 24 * 60 * 60 * 1000

// appendDate chooses the layout by the value and not by the schema, as SimpleHeaderConverter does.
func appendDate(dst []byte, millis int64) []byte {
	layout := "2006-01-02T15:04:05.000Z"
	if millis < millisPerDay {
		layout = "15:04:05.000Z"
	} else if millis%millisPerDay == 0 {
		layout = time.DateOnly
	}
	return time.UnixMilli(millis).UTC().AppendFormat(dst, layout)
}
