package avrojson

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"

	"github.com/postrider/postrider/outbox"
)

func (n *node) isDecimal() bool { return n.logical == "decimal" || n.logical == "big-decimal" }

func (n *node) isFloat() bool { return n.kind == "float" || n.kind == "double" }

func (n *node) outOfRange() error { return fmt.Errorf("out of range for %s", n) }

var digits = regexp.MustCompile(`^(0|-?[1-9]\d{0,18})$`)

// isQuotedInteger reports whether a text is the type's number, as JavaScript and Protobuf's JSON write
// a long. Times are left out, because 20260131 could be a date.
func (n *node) isQuotedInteger(text string) bool {
	return (n.kind == "int" || n.kind == "long") && n.logical == "" && digits.MatchString(text)
}

func fromNumber(n *node, number json.Number) (any, error) {
	switch {
	case n.isDecimal():
		return decimal(n, number.String())
	case n.isFloat():
		return float(n, number.String())
	case n.kind == "int" || n.kind == "long":
		return integer(n, number)
	}
	return nil, &kindError{n, number}
}

func fromString(n *node, text string) (any, error) {
	if format, ok := timeFormats[n.logical]; ok {
		return format.parse(n, text)
	}
	switch {
	case n.isDecimal():
		return decimal(n, text)
	case n.logical == "uuid":
		if _, err := outbox.ParseID(text); err != nil || len(text) != 36 {
			return nil, errors.New("not a UUID")
		}
		return text, nil
	case n.kind == "enum" && !slices.Contains(n.symbols, text):
		return nil, fmt.Errorf("not a symbol of %s", n)
	case n.kind == "enum" || n.kind == "string":
		return text, nil
	case n.kind == "bytes" || n.kind == "fixed":
		raw, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, errors.New("not base64")
		}
		if n.kind == "fixed" && len(raw) != n.size {
			return nil, fmt.Errorf("expected %d bytes, found %d", n.size, len(raw))
		}
		return raw, nil
	case n.isFloat() && (text == "NaN" || text == "Infinity" || text == "-Infinity"):
		return float(n, text)
	}
	return nil, &kindError{n, text}
}

func float(n *node, text string) (any, error) {
	bits := 64
	if n.kind == "float" {
		bits = 32
	}
	f, err := strconv.ParseFloat(text, bits)
	if err != nil {
		return nil, n.outOfRange()
	}
	return f, nil
}

func integer(n *node, number json.Number) (any, error) {
	i, err := number.Int64()
	if err != nil { // 12.0 and 1e3 are whole too
		exact, ok := parseExact(number.String())
		if ok && !exact.IsInt() {
			return nil, fmt.Errorf("expected %s, found a fraction", n)
		}
		if !ok || !exact.Num().IsInt64() {
			return nil, n.outOfRange()
		}
		i = exact.Num().Int64()
	}
	if n.kind == "int" && (i < math.MinInt32 || i > math.MaxInt32) || !timeFormats[n.logical].holds(i) {
		return nil, n.outOfRange()
	}
	return i, nil
}

// The short exponent of decimalNumber and maxDigits bound the cost of exact arithmetic.
var decimalNumber = regexp.MustCompile(`^[-+]?\d+(\.\d+)?([eE][-+]?\d{1,3})?$`)

const maxDigits = 2000

func parseExact(text string) (*big.Rat, bool) {
	if len(text) > maxDigits || !decimalNumber.MatchString(text) {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}

// decimal never rounds.
func decimal(n *node, text string) (any, error) {
	exact, ok := parseExact(text)
	if !ok {
		return nil, errors.New("not a decimal number")
	}
	if n.logical == "big-decimal" {
		return exact, nil
	}
	if places, _ := exact.FloatPrec(); places > n.scale {
		return nil, fmt.Errorf("more than %d decimal places", n.scale)
	}
	whole := new(big.Int).Quo(exact.Num(), exact.Denom())
	if whole.Sign() != 0 && len(whole.Abs(whole).String()) > n.precision-n.scale {
		return nil, fmt.Errorf("more than %d digits before the decimal point", n.precision-n.scale)
	}
	return exact, nil
}
