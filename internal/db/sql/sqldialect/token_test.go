package sqldialect

import (
	"regexp"
	"testing"
)

// FuzzRewrite compares the placeholders that are found outside literals with those of a pattern.
func FuzzRewrite(f *testing.F) {
	pattern := regexp.MustCompile(`'[^']*'|"[^"]*"|` + "`[^`]*`" + `|-- .*|\$[\pL\p{Nd}_]*(?:::[\pL\p{Nd}_]*)*`)
	mark := func(token string) string {
		if token[0] == '$' {
			return "<" + token + ">"
		}
		return token
	}
	for _, seed := range []string{"", "$", "$1::text::uuid, $22", "'it''s $1' $2", "`$1` \"$2\" '$3", "-- $1\n$2 --$3", "ä\xff$1::"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, want := rewrite(text, mark), pattern.ReplaceAllStringFunc(text, mark); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	})
}
