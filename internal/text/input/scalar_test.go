package input

import (
	"strings"
	"testing"
)

func TestBool(t *testing.T) {
	t.Parallel()
	for want, texts := range map[bool][]string{
		true:  {"true", "True", "TRUE", "t", "1", "yes", "Y", "on", ` "ON"` + "\r"},
		false: {"false", "False", "F", "0", "no", "n", "Off", "'false'"},
	} {
		for _, text := range texts {
			if got, err := Bool(text); err != nil || got != want {
				t.Errorf("%q: %v, %v, want %v", text, got, err, want)
			}
		}
	}
	for _, text := range []string{"", "2", "-1", "auto", "yes please", "none"} {
		if got, err := Bool(text); err == nil {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}

func TestInt(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{
		"0": 0, "7": 7, "+7": 7, "-7": -7, `"7"`: 7, "010": 10, "09": 9, "1_000": 1000, "0x10": 16, "0o10": 8,
		"100.0": 100, "1e+06": 1_000_000, "6.7108864e+07": 64 << 20, "1E3": 1000,
	} {
		if got, err := Int(text); err != nil || got != want {
			t.Errorf("%q: %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "seven", "1.5", "1e-1", "1,000", "1 000", "4/2", "1k", "NaN", "Inf", "1e19", "1e999999999", "9223372036854775808", strings.Repeat("9", 1000),
	} {
		if got, err := Int(text); err == nil {
			t.Errorf("%q is read as %d", text, got)
		}
	}
}
