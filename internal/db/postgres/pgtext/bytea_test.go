package pgtext

import (
	"bytes"
	"fmt"
	"testing"
)

func FuzzUnescape(f *testing.F) {
	for _, seed := range []string{"", "plain", `\x00`, `\`, `\\\`, "\x00\xff'ü", `\400`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		_, _ = unescape(value) // must not panic
		var text []byte
		for _, b := range value {
			switch {
			case b == '\\':
				text = append(text, `\\`...)
			case b < ' ' || b > '~':
				text = fmt.Appendf(text, `\%03o`, b)
			default:
				text = append(text, b)
			}
		}
		if got, err := unescape(text); err != nil || got == nil || !bytes.Equal(got, value) {
			t.Errorf("unescape(%q) = %q, %v", text, got, err)
		}
	})
}

func TestUnescape_RefusesBrokenEscapes(t *testing.T) {
	for _, text := range []string{`\`, `a\12`, `\400`, `\n00`} {
		if got, err := unescape([]byte(text)); err == nil {
			t.Errorf("unescape(%q) = %q", text, got)
		}
	}
}
