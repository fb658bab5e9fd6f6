package sqldialect

import (
	"strconv"
	"strings"
	"unicode"
)

// rewrite replaces each token of a statement. A token is a word, a placeholder with its casts, or
// any other byte. Literals, quoted names and line comments are whole tokens, so that nothing inside
// them is rewritten. Our statements escape a quote only by doubling it, which reads as two literals.
//
// A regular expression would take half of a command's CPU on a long list of rows.
func rewrite(text string, replace func(token string) string) string {
	var b strings.Builder
	b.Grow(len(text))
	for text != "" {
		n := tokenLength(text)
		b.WriteString(replace(text[:n]))
		text = text[n:]
	}
	return b.String()
}

func tokenLength(text string) int {
	switch c := text[0]; {
	case c == '\'' || c == '"' || c == '`':
		return strings.IndexByte(text[1:], c) + 2 // one byte, if the quote is not closed
	case strings.HasPrefix(text, "-- "):
		line, _, _ := strings.Cut(text, "\n")
		return len(line)
	case c == '$':
		n := 1 + wordLength(text[1:])
		for strings.HasPrefix(text[n:], "::") {
			n += 2 + wordLength(text[n+2:])
		}
		return n
	}
	return max(wordLength(text), 1)
}

func wordLength(text string) int {
	for i, c := range text {
		if c != '_' && !unicode.IsLetter(c) && !unicode.IsDigit(c) {
			return i
		}
	}
	return len(text)
}

// placeholderNumber returns the n of a token $n.
func placeholderNumber(token string) (n int, ok bool) {
	digits, found := strings.CutPrefix(token, "$")
	if !found {
		return 0, false
	}
	n, err := strconv.Atoi(digits)
	return n, err == nil && n > 0
}
