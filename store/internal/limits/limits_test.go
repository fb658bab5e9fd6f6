package limits

import (
	"bytes"
	"encoding/json"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestHeaders_Values(t *testing.T) {
	t.Parallel()
	for null, want := range map[Null]map[string]string{
		NullAsEmpty:  {"s": "é", "n": "1.0", "o": `{"a": [1]}`, "z": ""},
		NullAsWord:   {"s": "é", "n": "1.0", "o": `{"a": [1]}`, "z": "null"},
		NullAsAbsent: {"s": "é", "n": "1.0", "o": `{"a": [1]}`},
	} {
		got, flaw := Headers([]byte(` {"s": "\u00e9", "n": 1.0, "o": {"a": [1]}, "z": null}`), null)
		if !maps.Equal(got, want) || flaw != "" {
			t.Errorf("null as %d: %q, flaw %q", null, got, flaw)
		}
	}
}

func TestHeaders_Bounds(t *testing.T) {
	t.Parallel()
	nested := func(levels int) string {
		return `{"a":` + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) + "}"
	}
	sized := func(n int) string { return `{"a":"` + strings.Repeat("[", n-8) + `"}` }
	for _, c := range []struct {
		text, flaw string
		headers    int
	}{
		{nested(1000), "", 1},
		{nested(1001), "its headers are nested deeper than 1000 levels", 0},
		{nested(20000), "its headers are nested deeper than 1000 levels", 0},
		{sized(1 << 20), "", 1},
		{sized(1<<20 + 1), "its headers are larger than 1 MiB", 0},
		{strings.Repeat("[", 2<<20), "", 0},
		{`{"a": 1`, "", 0},
		{"", "", 0},
	} {
		for _, null := range []Null{NullAsEmpty, NullAsWord, NullAsAbsent} {
			if got, flaw := Headers([]byte(c.text), null); len(got) != c.headers || flaw != c.flaw {
				t.Errorf("%.20q of %d bytes: %d headers, flaw %q", c.text, len(c.text), len(got), flaw)
			}
		}
	}
}

// The scanner agrees with encoding/json on the depth of every valid text.
func FuzzDeeperThan(f *testing.F) {
	for _, seed := range []string{`{}`, `1`, `{"a":[[{"b":"]]\"[["}],[]]}`, `["\\",["\\\"{"]]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if deeperThan(text, 1); !json.Valid(text) {
			return
		}
		depth, deepest := 0, 0
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		for token, err := decoder.Token(); err == nil; token, err = decoder.Token() {
			switch token {
			case json.Delim('{'), json.Delim('['):
				depth++
			case json.Delim('}'), json.Delim(']'):
				depth--
			}
			deepest = max(deepest, depth)
		}
		if deeperThan(text, deepest) || deepest > 0 && !deeperThan(text, deepest-1) {
			t.Errorf("%q has %d levels", text, deepest)
		}
	})
}

func TestWait_DoesNotOverflow(t *testing.T) {
	t.Parallel()
	for n, want := range map[int64]time.Duration{math.MinInt64: 0, 5: 5 * time.Millisecond, math.MaxInt64: LongestNext} {
		if got := Wait(n, time.Millisecond); got != want {
			t.Errorf("%d ms: %v, want %v", n, got, want)
		}
	}
}

func TestLongestWait_ASetMaxBackoffWins(t *testing.T) {
	t.Parallel()
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{LongestWait: time.Minute})
	if byDefault, set := LongestWait(ctx, storeapi.LongestWait), LongestWait(ctx, time.Hour); byDefault != time.Minute || set != time.Hour {
		t.Errorf("%v by default, %v if set", byDefault, set)
	}
}
