package errclass

import (
	"log/slog"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxErrorBytes bounds last_error and causes.
const MaxErrorBytes = 1000

// SafeError makes an error's text fit to be stored and logged.
func SafeError(err error) string {
	if err == nil {
		return ""
	}
	return CleanText(err.Error(), MaxErrorBytes)
}

// CauseOf is safeError followed by the error's hint, for last_error and dead letters.
func CauseOf(err error) string {
	hint := CleanText(HintOf(err), MaxErrorBytes/2)
	if hint == "" {
		return SafeError(err)
	}
	hint = " (hint: " + hint + ")"
	return CleanText(err.Error(), MaxErrorBytes-len(hint)) + hint
}

// CleanText makes a text fit for a log line and for a text column of any database:
// valid UTF-8 without control characters, at most limit bytes, cut between
// characters. Stores pass what they write through it, so that no text can make a
// settle fail.
func CleanText(s string, limit int) string {
	if len(s) > 4*limit {
		s = s[:4*limit]
	}
	s = strings.ToValidUTF8(s, "\uFFFD")
	s = strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return ' '
		}
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return -1
		}
		return r
	}, s)
	if len(s) <= limit {
		return s
	}
	cut := limit - len("…")
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + "…"
}

// HintAttr returns the attribute for a hint. Without a hint it is empty, and handlers omit it.
func HintAttr(hint string) slog.Attr {
	if hint == "" {
		return slog.Attr{}
	}
	return slog.String("hint", hint)
}
