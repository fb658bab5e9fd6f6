package input

import (
	"errors"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The errors quote no value, because a misplaced one may be a secret.
var (
	errBool = errors.New("not true or false")
	errInt  = errors.New("not a whole number")
)

// BoolWords returns the words for a truth value, in lower case. They are those of YAML 1.1 and
// of [strconv.ParseBool].
func BoolWords(value bool) []string {
	if value {
		return []string{"true", "yes", "on", "t", "y", "1"}
	}
	return []string{"false", "no", "off", "f", "n", "0"}
}

// Bool parses one of [BoolWords], in any letter case.
func Bool(text string) (bool, error) {
	word := strings.ToLower(Clean(text))
	value := slices.Contains(BoolWords(true), word)
	if !value && !slices.Contains(BoolWords(false), word) {
		return false, errBool
	}
	return value, nil
}

// decimal has a short exponent, so that a few bytes cannot ask for a huge number.
var decimal = regexp.MustCompile(`^[-+]?\d[\d_]{0,63}(\.\d{0,64})?([eE][-+]?\d\d?)?$`)

// Int parses a whole number. Besides digits, it takes YAML's 1_000 and 0x10, and the forms of
// tools that keep every number as a float: 100.0 and 1e+06. A leading zero does not mean octal.
func Int(text string) (int, error) {
	text = Clean(text)
	base := 0
	if decimal.MatchString(text) {
		n, ok := new(big.Rat).SetString(strings.ReplaceAll(text, "_", ""))
		if !ok || !n.IsInt() {
			return 0, errInt
		}
		text, base = n.Num().String(), 10
	}
	n, err := strconv.ParseInt(text, base, 0)
	if err != nil {
		return 0, errInt
	}
	return int(n), nil
}
