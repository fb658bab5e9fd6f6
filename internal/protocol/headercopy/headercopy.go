// Package headercopy carries the headers of a webhook past servers that drop them for their names.
// Flask and gunicorn drop a name with an underscore, and nginx also one with a dot.
//
// Such headers are sent as they are, and again in one header, encoded like the query of a URL.
package headercopy

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/postrider/postrider/wire"
)

// Name is the header with the copies. An earlier library passes it to its handler, which may write
// it into a new event, so it must not have the prefix that writers refuse.
const Name = "x-postrider-headers"

// atRisk reports whether a name in lower case has more than letters, digits and hyphens.
func atRisk(name string) bool {
	return strings.ContainsFunc(name, func(r rune) bool {
		isLetter := 'a' <= r && r <= 'z'
		isDigit := '0' <= r && r <= '9'
		return !isLetter && !isDigit && r != '-'
	})
}

// Needed reports whether one of the headers would get a copy.
func Needed(headers map[string]string) bool {
	for name := range headers {
		if atRisk(strings.ToLower(name)) {
			return true
		}
	}
	return false
}

// Pack returns the value of [Name], or "". It leaves out the longest copies to stay within limit bytes.
func Pack(headers map[string]string, limit int) string {
	var copies []string
	for name, value := range headers {
		if name = strings.ToLower(name); atRisk(name) {
			copies = append(copies, escape(name)+"="+escape(value))
		}
	}
	slices.SortFunc(copies, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	for i, one := range copies {
		if len(one) > limit {
			return strings.Join(copies[:i], "&")
		}
		limit -= len(one) + len("&")
	}
	return strings.Join(copies, "&")
}

func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

// Unpack replaces [Name] by its copies, among decoded headers with names in lower case. It ignores
// the names that Pack does not copy, so that no copy changes an event's id.
func Unpack(headers map[string]string) {
	packed := headers[Name]
	delete(headers, Name)
	for one := range strings.SplitSeq(packed, "&") {
		name, value, found := strings.Cut(one, "=")
		if name = strings.ToLower(wire.DecodeValue(name)); found && atRisk(name) {
			headers[name] = wire.DecodeValue(value)
		}
	}
}
