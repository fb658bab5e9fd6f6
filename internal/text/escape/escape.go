// Package escape keeps the control characters in an event's fields out of metric labels and
// terminals, and stored JSON within ASCII.
package escape

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// labelBytes bounds the result of Label.
const labelBytes = 255

// isControl reports whether r can control a terminal, break a line or reorder a text.
func isControl(r rune) bool {
	return unicode.IsControl(r) || r >= 0x80 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Label returns valid UTF-8 of at most 255 bytes, with Go's escapes in place of control
// characters. It cuts neither a character nor an escape in two.
func Label(text string) string {
	if len(text) <= labelBytes && utf8.ValidString(text) && !strings.ContainsFunc(text, isControl) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		spelled := string(r)
		if isControl(r) {
			spelled = strings.Trim(strconv.QuoteRune(r), "'")
		}
		if out.Len()+len(spelled) > labelBytes {
			break
		}
		out.WriteString(spelled)
	}
	return out.String()
}

// JSON escapes the control characters that encoding/json and log/slog leave as they are: DEL,
// the C1 controls and the direction marks. A JSON text keeps its meaning and its layout.
func JSON(text string) string {
	var out strings.Builder
	out.Grow(len(text))
	for _, r := range text {
		if r >= 0x7f && isControl(r) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// ASCII escapes all characters of a JSON text that are not in ASCII. The text keeps its meaning.
func ASCII(text []byte) string {
	out := make([]byte, 0, len(text))
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < utf8.RuneSelf {
			out = append(out, byte(unit))
		} else {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return string(out)
}

var plainWord = regexp.MustCompile(`^[\w./:][\w./:-]*$`)

// Shell quotes a name for a POSIX shell, for commands that are printed to be pasted. The result has
// only printable characters, so that nothing has a reason to change it on its way to the screen.
func Shell(name string) string {
	switch {
	case plainWord.MatchString(name):
		return name
	case strings.ContainsRune(name, 0): // a shell would cut the name there, whereas commands refuse an empty one
		return "''"
	case utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	var out strings.Builder
	for _, b := range []byte(name) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&out, `\%03o`, b)
		} else {
			out.WriteByte(b)
		}
	}
	return "$'" + out.String() + "'"
}

// OneLine joins the lines of a text and takes out what a terminal would obey:
// errors quote what servers and tables hold.
func OneLine(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, strings.Join(lines, "; "))
}
