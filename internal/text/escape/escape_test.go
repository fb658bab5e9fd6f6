package escape_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/text/escape"
)

func TestLabel(t *testing.T) {
	t.Parallel()
	full := strings.Repeat("x", 254)
	for text, want := range map[string]string{
		"größe 注文":                         "größe 注文",
		"\x00\n\x1b\x7f\u009b\u202e\u2066": `\x00\n\x1b\x7f\u009b\u202e\u2066`,
		"a\x9b":                            "a\uFFFD",
		full + "yz":                        full + "y",
		full + "é":                         full,
		full + "\x1b":                      full,
	} {
		if got := escape.Label(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestJSON(t *testing.T) {
	t.Parallel()
	if got, want := escape.JSON("[\n\"é\x7f\u009b\u202e\"]"), "[\n"+`"é\u007f\u009b\u202e"]`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
