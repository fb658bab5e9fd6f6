package tail

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/operate"
)

// Line is one delivery as it is printed. Both of its forms are a single line of printable
// characters, so no event can control the terminal or forge another line.
type Line struct {
	Database string `json:"database"`
	operate.Event
	// Content is nil unless the user asked for it and the history still has it.
	*operate.Content
}

// Text returns the line for people: the time of delivery, then NAME=VALUE pairs.
func (l Line) Text() string {
	var out strings.Builder
	out.WriteString(l.At.UTC().Format("2006-01-02T15:04:05.000Z"))
	add := func(present bool, name, value string) {
		if present {
			out.WriteString(" " + name + "=" + quote(value))
		}
	}
	add(true, "topic", l.Topic)
	add(l.Branch != "", "branch", l.Branch)
	add(l.Key != "", "key", l.Key)
	add(l.Type != "", "type", l.Type)
	add(true, "id", l.Identity)
	add(l.Generation > 0, "generation", strconv.Itoa(l.Generation))
	add(l.Attempts > 0, "attempts", strconv.Itoa(l.Attempts))
	add(!l.Created.IsZero(), "age", max(0, l.At.Sub(l.Created)).Round(time.Millisecond).String())
	add(!l.Omitted, "bytes", strconv.FormatInt(l.Bytes, 10))
	add(l.Omitted, "payload_omitted", "true")
	if l.Content == nil {
		return out.String()
	}
	add(true, "content_type", l.ContentType)
	add(len(l.Headers) > 0, "headers", string(l.Headers))
	switch {
	case l.Payload == nil:
		add(true, "tombstone", "true")
	case utf8.Valid(l.Payload):
		add(true, "payload", string(l.Payload))
	default:
		add(true, "payload_base64", base64.StdEncoding.EncodeToString(l.Payload))
	}
	return out.String()
}

// quote puts a value into single quotes if it has spaces or double quotes, which keeps JSON
// readable. It falls back to Go's escapes where single quotes would not be safe.
func quote(value string) string {
	switch {
	case value == "" || !utf8.ValidString(value) || strings.ContainsFunc(value, func(r rune) bool { return r == '\'' || !unicode.IsPrint(r) }):
		return strconv.Quote(value)
	case strings.ContainsAny(value, ` "`):
		return "'" + value + "'"
	}
	return value
}

// JSON returns the line as a JSON object with the fields of "postrider events --json".
func (l Line) JSON() (string, error) {
	if l.Content != nil && len(l.Headers) > 0 && !json.Valid(l.Headers) {
		content := *l.Content // a hand-written row of SQLite may have any text there
		content.Headers, l.Content = nil, &content
	}
	text, err := json.Marshal(l)
	if err != nil {
		return "", err
	}
	// encoding/json leaves DEL, the C1 controls and the direction marks as they are.
	var out strings.Builder
	for _, r := range string(text) {
		if unicode.IsPrint(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String(), nil
}
