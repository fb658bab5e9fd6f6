package sqldialect

import (
	"regexp"
	"strconv"
	"strings"
)

// token matches what a Bind may rewrite: a placeholder, or a word that MySQL reserves. It also matches
// literals, quoted names and line comments as a whole, so that nothing inside them is rewritten. Our
// statements escape a quote only by doubling it, which reads as two adjacent literals.
var token = regexp.MustCompile(`'[^']*'|"[^"]*"|` + "`[^`]*`" + `|-- .*|\$[0-9]+|\b(?:key|by)\b`)

// placeholderNumber returns the n of a token $n.
func placeholderNumber(token string) (n int, ok bool) {
	digits, found := strings.CutPrefix(token, "$")
	if !found {
		return 0, false
	}
	n, err := strconv.Atoi(digits)
	return n, err == nil && n > 0
}
