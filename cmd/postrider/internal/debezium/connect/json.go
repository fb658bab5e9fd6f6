package connect

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// node is a JSON value. Unlike the trees of encoding/json, it keeps the order of members,
// tells integers from fractions, and keeps halves of surrogate pairs.
type node struct {
	name     string // as a member
	kind     Type   // "" for null
	value    any    // of a scalar
	children []node
}

// maxDepth is Jackson's limit on nesting.
const maxDepth = 1000

// parseJSON reads the first value of a text and ignores the rest, as Jackson does. It also
// reports false for an integer beyond 64 bits, which Connect cannot hold.
func parseJSON(text string) (node, bool) {
	if !json.Valid([]byte(text)) && json.NewDecoder(strings.NewReader(text)).Decode(new(json.RawMessage)) != nil {
		return node{}, false
	}
	w := walker{rest: text}
	root := w.value(w.next(), 1)
	return root, !w.failed
}

// walker reads JSON that is known to be valid.
type walker struct {
	rest   string
	failed bool
}

// token returns the next token, which may be a separator or one byte of white space.
func (w *walker) token() string {
	s, end := w.rest, 1
	if s[0] == '"' {
		for ; s[end] != '"'; end++ {
			if s[end] == '\\' {
				end++
			}
		}
		end++
	} else if inLiteral(s[0]) {
		for end < len(s) && inLiteral(s[end]) {
			end++
		}
	}
	w.rest = s[end:]
	return s[:end]
}

func inLiteral(c byte) bool {
	return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '+' || c == '.' || c == 'E'
}

// next returns the next bracket, string or literal.
func (w *walker) next() string {
	for {
		if t := w.token(); t[0] > ' ' && t != "," && t != ":" {
			return t
		}
	}
}

// value reads the value that begins with a token.
func (w *walker) value(token string, depth int) (n node) {
	switch token[0] {
	case '{':
		w.failed = w.failed || depth > maxDepth
		return w.object(depth)
	case '[':
		w.failed = w.failed || depth > maxDepth
		for t := w.next(); t != "]"; t = w.next() {
			n.children = append(n.children, w.value(t, depth+1))
		}
		n.kind = Array
		return n
	case '"':
		return node{kind: String, value: unquote(token)}
	case 't', 'f':
		return node{kind: Boolean, value: token == "true"}
	case 'n':
		return n
	}
	if strings.ContainsAny(token, ".eE") {
		f, _ := strconv.ParseFloat(token, 64) // beyond the range, it is infinite in Java too
		return node{kind: Double, value: f}
	}
	i, err := strconv.ParseInt(token, 10, 64)
	if w.failed = w.failed || err != nil; i == int64(int32(i)) {
		return node{kind: Int32, value: i}
	}
	return node{kind: Int64, value: i}
}

// object gives a repeated member its first place and its last value.
func (w *walker) object(depth int) node {
	members, places := make([]node, 0, 4), map[string]int{}
	for t := w.next(); t != "}"; t = w.next() {
		member := w.value(w.next(), depth+1)
		member.name = unquote(t)
		if i, repeated := places[member.name]; repeated {
			members[i] = member
		} else {
			places[member.name], members = len(members), append(members, member)
		}
	}
	return node{kind: Struct, children: members}
}

func unquote(token string) string {
	before, rest, escaped := strings.Cut(token[1:len(token)-1], `\`)
	if !escaped {
		return before
	}
	out := make([]byte, 0, len(token))
	for ; escaped; before, rest, escaped = strings.Cut(rest, `\`) {
		if out = append(out, before...); rest[0] != 'u' {
			out, rest = append(out, (escapedBytes + "/")[strings.IndexByte(escapeLetters+"/", rest[0])]), rest[1:]
			continue
		}
		r := codeUnit(rest[1:])
		if rest = rest[5:]; strings.HasPrefix(rest, `\u`) {
			if pair := utf16.DecodeRune(r, codeUnit(rest[2:])); pair != utf8.RuneError {
				r, rest = pair, rest[6:]
			}
		}
		if utf16.IsSurrogate(r) {
			out = appendSurrogate(out, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return string(append(out, before...))
}

func codeUnit(digits string) rune {
	n, _ := strconv.ParseUint(digits[:4], 16, 16) // the JSON is valid
	return rune(n)
}

// binlogJSON rewrites the text of a MySQL JSON column as Debezium reads it from the binary
// log: without spaces, and with every digit of a double that Java would give an exponent.
func binlogJSON(text string) (any, bool) {
	if !json.Valid([]byte(text)) {
		return nil, false
	}
	out := make([]byte, 0, len(text))
	for w := (walker{rest: text}); w.rest != ""; {
		switch t := w.token(); {
		case t[0] <= ' ':
		case t[0] == '"':
			out = appendUpperEscapes(out, t)
		case t[0] <= '9' && strings.ContainsAny(t, ".eE"):
			if f, err := strconv.ParseFloat(t, 64); err == nil && hasExponent(f) {
				t = strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(f, 'f', 1074, 64), "0"), ".")
			}
			out = append(out, t...)
		default:
			out = append(out, t...)
		}
	}
	return string(out), true
}

// appendUpperEscapes appends a string's token with the digits of its escapes in upper case.
func appendUpperEscapes(dst []byte, token string) []byte {
	for {
		before, rest, escaped := strings.Cut(token, `\`)
		switch dst = append(dst, before...); {
		case !escaped:
			return dst
		case rest[0] == 'u':
			dst, token = fmt.Appendf(dst, `\u%04X`, codeUnit(rest[1:])), rest[5:]
		default:
			dst, token = append(dst, '\\', rest[0]), rest[1:]
		}
	}
}
