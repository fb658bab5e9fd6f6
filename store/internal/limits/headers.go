package limits

import (
	"bytes"
	"encoding/json"
)

// Null says what becomes of a header whose value is the JSON null.
type Null int

const (
	// NullAsEmpty makes it the empty text.
	NullAsEmpty Null = iota
	// NullAsWord makes it the text "null".
	NullAsWord
	// NullAsAbsent leaves the header out.
	NullAsAbsent
)

const (
	headerBytes = 1 << 20
	headerDepth = 1000 // encoding/json fails beyond 10,000
)

// Headers reads a JSON object. A value that is no string keeps its JSON form, because any
// SQL client may write one. A text that is no JSON object gives no headers. An object that
// is too large or too deep gives a flaw for [relay.Row] instead.
func Headers(text []byte, null Null) (headers map[string]string, flaw string) {
	switch {
	case !bytes.HasPrefix(bytes.TrimLeft(text, " \t\r\n"), []byte("{")):
		return nil, ""
	case len(text) > headerBytes:
		return nil, "its headers are larger than 1 MiB"
	case deeperThan(text, headerDepth):
		return nil, "its headers are nested deeper than 1000 levels"
	case null == NullAsEmpty && json.Unmarshal(text, &headers) == nil:
		return headers, ""
	}
	var raw map[string]json.RawMessage
	if json.Unmarshal(text, &raw) != nil || len(raw) == 0 {
		return nil, ""
	}
	headers = make(map[string]string, len(raw))
	for name, value := range raw {
		var s string
		switch isNull := string(value) == "null"; {
		case isNull && null == NullAsAbsent:
			continue
		case isNull && null == NullAsWord, json.Unmarshal(value, &s) != nil:
			s = string(value)
		}
		headers[name] = s
	}
	return headers, ""
}

// deeperThan reports whether a JSON text has more than levels objects and arrays inside
// each other.
func deeperThan(text []byte, levels int) bool {
	if len(text) <= levels {
		return false
	}
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			quoted = !quoted
		case quoted:
			if c == '\\' {
				i++
			}
		case c == '{' || c == '[':
			if depth++; depth > levels {
				return true
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	return false
}
