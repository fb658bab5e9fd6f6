// Package excerpt quotes a receiver's own words in an error, without what they say of the event.
package excerpt

import (
	"errors"
	"html"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/mask"
	"github.com/postrider/postrider/relay/driver"
)

const (
	// MaxBytes is the length of the longest excerpt.
	MaxBytes = 200
	// A word of opaqueBytes or more that has a digit may be a secret, or event data in another encoding.
	opaqueBytes = 16
)

var word = regexp.MustCompile(`[\pL\pN]{4,}`)

// Of returns the start of a response body for an error message, or "" if it is not text.
//
// An error page can quote single fields of the payload, the URL and the credentials, which the
// relay's own masking does not find. So every word of the event and of private is masked too,
// whatever its case and its escapes.
func Of(body []byte, e *driver.Event, private map[string]string) string {
	text := strings.ToValidUTF8(string(body), "")
	if len(body)-len(text) >= utf8.UTFMax || strings.Contains(text, "\x00") { // reading may have cut the last character
		return ""
	}
	text = mask.Conceal(errors.New(text), &driver.Event{Key: e.Key, Payload: e.Payload, Headers: private})
	payload := unescape(string(e.Payload))
	text = mask.Conceal(errors.New(unescape(text)), &driver.Event{Payload: []byte(payload), Headers: private})
	sent := []string{e.Key, string(e.Payload), payload}
	for _, values := range []map[string]string{private, e.Headers} {
		for _, value := range values {
			sent = append(sent, value, unescape(value))
		}
	}
	known := strings.ToLower(strings.Join(sent, " "))
	text = errclass.CleanText(strings.Join(strings.Fields(text), " "), MaxBytes+2*opaqueBytes)
	return errclass.CleanText(word.ReplaceAllStringFunc(text, func(w string) string {
		if len(w) >= opaqueBytes && strings.ContainsAny(w, "0123456789") || strings.Contains(known, strings.ToLower(w)) {
			return "***"
		}
		return w
	}), MaxBytes)
}

var hexEscape = regexp.MustCompile(`\\+u[[:xdigit:]]{4}|(\\+x|%)[[:xdigit:]]{2}`)

// unescape decodes the escapes by which JSON, string literals, URLs and HTML spell characters.
func unescape(text string) string {
	text = html.UnescapeString(text)
	if !strings.ContainsAny(text, `\%`) {
		return text
	}
	return hexEscape.ReplaceAllStringFunc(text, func(sequence string) string {
		digits := strings.TrimLeft(sequence, `\ux%`)
		code, _ := strconv.ParseUint(digits, 16, 16) // the pattern admits only hexadecimal digits
		if len(digits) == 2 {
			return string([]byte{byte(code)})
		}
		return string(rune(code))
	})
}
