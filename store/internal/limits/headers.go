package limits

import (
	"bytes"
	"encoding/json"
	"iter"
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
	}
	headers, _ = parseObject(text, null)
	return headers, ""
}

// AllHeaders is [Headers] without the bounds on size and depth, for a copy that must lose
// nothing. It gives a flaw only for a text that exceeds a bound and is not valid JSON.
func AllHeaders(text []byte, null Null) (headers map[string]string, flaw string) {
	if headers, flaw = Headers(text, null); flaw == "" {
		return headers, ""
	}
	if headers, ok := parseObject(quoteNested(text), null); ok {
		return headers, ""
	}
	return nil, flaw + " and are not valid JSON"
}

// quoteNested turns the objects and arrays inside a JSON object into strings of their JSON
// text, so that encoding/json does not descend into them.
func quoteNested(text []byte) []byte {
	var flat []byte
	copied := 0
	for i, depth := range brackets(text) {
		switch opens := text[i] == '{' || text[i] == '['; {
		case opens && depth == 2:
			flat, copied = append(flat, text[copied:i]...), i
		case !opens && depth == 1:
			quoted, _ := json.Marshal(string(text[copied : i+1])) // a text cannot fail
			flat, copied = append(flat, quoted...), i+1
		}
	}
	return append(flat, text[copied:]...)
}

func parseObject(text []byte, null Null) (headers map[string]string, ok bool) {
	if null == NullAsEmpty && json.Unmarshal(text, &headers) == nil {
		return headers, true
	}
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(text, &raw); err != nil || len(raw) == 0 {
		return nil, err == nil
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
	return headers, true
}

// deeperThan reports whether a JSON text has more than levels objects and arrays inside
// each other.
func deeperThan(text []byte, levels int) bool {
	if len(text) <= levels {
		return false
	}
	for _, depth := range brackets(text) {
		if depth > levels {
			return true
		}
	}
	return false
}

// brackets yields the index of each bracket and brace outside the strings of a JSON text,
// and the depth after it.
func brackets(text []byte) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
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
				if depth++; !yield(i, depth) {
					return
				}
			case c == '}' || c == ']':
				if depth--; !yield(i, depth) {
					return
				}
			}
		}
	}
}
