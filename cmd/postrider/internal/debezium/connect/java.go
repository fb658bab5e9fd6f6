package connect

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// This file writes strings and numbers as Java does. A Java string can hold half of a
// surrogate pair. Here such a half has the three bytes that UTF-8 would give its number.

func appendSurrogate(dst []byte, r rune) []byte {
	return append(dst, 0xED, 0x80|byte(r>>6)&0x3F, 0x80|byte(r)&0x3F)
}

// nextRune is [utf8.DecodeRuneInString] with surrogates.
func nextRune(s string) (r rune, size int) {
	if len(s) >= 3 && s[0] == 0xED && s[1] >= 0xA0 {
		return 0xD000 | rune(s[1]&0x3F)<<6 | rune(s[2]&0x3F), 3
	}
	return utf8.DecodeRuneInString(s)
}

// appendUTF8 follows String.getBytes, which writes a question mark for half of a pair.
func appendUTF8(dst []byte, s string) []byte {
	if utf8.ValidString(s) {
		return append(dst, s...)
	}
	for s != "" {
		r, size := nextRune(s)
		if utf16.IsSurrogate(r) {
			r = '?'
		}
		dst, s = utf8.AppendRune(dst, r), s[size:]
	}
	return dst
}

// The characters that have a short escape in JSON, and their letters.
const (
	escapedBytes  = "\"\\\b\f\n\r\t"
	escapeLetters = `"\bfnrt`
)

// appendQuoted appends a JSON string as Jackson writes it.
func appendQuoted(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for {
		plain := 0
		for plain < len(s) && s[plain] >= ' ' && s[plain] < 0xED && s[plain] != '"' && s[plain] != '\\' {
			plain++
		}
		if dst, s = append(dst, s[:plain]...), s[plain:]; s == "" {
			return append(dst, '"')
		}
		r, size := nextRune(s)
		switch short := strings.IndexByte(escapedBytes, s[0]); {
		case short >= 0:
			dst = append(dst, '\\', escapeLetters[short])
		case r < ' ' || utf16.IsSurrogate(r):
			dst = fmt.Appendf(dst, `\u%04X`, r)
		case r > 0xFFFF:
			high, low := utf16.EncodeRune(r)
			dst = fmt.Appendf(dst, `\u%04X\u%04X`, high, low)
		default:
			dst = append(dst, s[:size]...)
		}
		s = s[size:]
	}
}

// hasExponent reports whether Java writes a number in scientific notation.
func hasExponent(f float64) bool { return f != 0 && (math.Abs(f) < 1e-3 || math.Abs(f) >= 1e7) }

// appendFloat follows Double.toString and Float.toString of Java 19 and later. Debezium on an earlier Java
// writes an extra digit for a few numbers.
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch {
	case math.IsInf(f, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(f, -1):
		return append(dst, "-Infinity"...)
	case hasExponent(f):
		text := strconv.FormatFloat(f, 'E', -1, bits)
		if !strings.Contains(text, ".") {
			text = strconv.FormatFloat(f, 'E', 1, bits)
		}
		digits, exponent, _ := strings.Cut(text, "E")
		power, _ := strconv.Atoi(exponent) // FormatFloat wrote it
		return fmt.Appendf(dst, "%sE%d", digits, power)
	case f == math.Trunc(f):
		return strconv.AppendFloat(dst, f, 'f', 1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// decimal is Java's BigDecimal, with a scale that is not negative.
type decimal struct {
	unscaled *big.Int
	scale    int
}

func parseDecimal(text string, scale int) (any, bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	if len(fraction) > scale || text == "" {
		return nil, false
	}
	unscaled, ok := new(big.Int).SetString(whole+fraction+strings.Repeat("0", scale-len(fraction)), 10)
	return decimal{unscaled, scale}, ok
}

// bytes returns the shortest two's complement of the unscaled value.
func (d decimal) bytes() []byte {
	n, flip := d.unscaled, byte(0)
	if n.Sign() < 0 {
		n, flip = new(big.Int).Not(n), 0xFF
	}
	out := n.FillBytes(make([]byte, n.BitLen()/8+1))
	for i := range out {
		out[i] ^= flip
	}
	return out
}

func (d decimal) String() string {
	text := d.unscaled.String()
	digits := strings.TrimPrefix(text, "-")
	sign, point, exponent := text[:len(text)-len(digits)], len(digits)-d.scale, ""
	if point < -5 {
		point, exponent = 1, "E"+strconv.Itoa(point-1)
	} else if point < 1 {
		point, digits = 1, strings.Repeat("0", 1-point)+digits
	}
	return sign + strings.TrimSuffix(digits[:point]+"."+digits[point:], ".") + exponent
}
