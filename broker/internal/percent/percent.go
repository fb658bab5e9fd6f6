// Package percent encodes the tokens of an address for brokers whose names may contain "%".
package percent

import (
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/wire"
)

// Escape percent-encodes the characters of a token that reserved reports. at is a character's
// offset, and a byte of broken UTF-8 counts as one character. The empty token becomes a single
// "%", which nothing else does if "%" is reserved.
func Escape(token string, reserved func(at int, char string) bool) string {
	if token == "" {
		return "%"
	}
	var s strings.Builder
	copied := 0
	for at, size := 0, 0; at < len(token); at += size {
		if _, size = utf8.DecodeRuneInString(token[at:]); reserved(at, token[at:at+size]) {
			s.WriteString(token[copied:at])
			for copied = at; copied < at+size; copied++ {
				wire.Percent(&s, token[copied])
			}
		}
	}
	return s.String() + token[copied:]
}

// Unescape undoes [Escape].
func Unescape(token string) string {
	if token == "%" {
		return ""
	}
	return wire.DecodeValue(token)
}

// EscapeParts applies escape to each part of a topic, and keeps the separators.
func EscapeParts(topic, separator string, escape func(string) string) string {
	if !strings.Contains(topic, separator) {
		return escape(topic)
	}
	parts := strings.Split(topic, separator)
	for i, part := range parts {
		parts[i] = escape(part)
	}
	return strings.Join(parts, separator)
}
