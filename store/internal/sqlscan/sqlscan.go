// Package sqlscan cuts SQL into tokens, so that a name can be told from the same text in a string
// or a comment. It knows no grammar.
package sqlscan

import (
	"regexp"
	"strings"
)

// Token is a word, a quoted name, a string, or any other single character.
type Token struct {
	// Text is in lower case. A name has lost its quotes, and a string has kept them.
	Text string
	// Start and End are the token's offsets in the SQL.
	Start, End int
}

// Tokens are the tokens of some SQL, without its comments.
type Tokens []Token

// At returns the text of a token, or "" beyond either end.
func (all Tokens) At(i int) string {
	if i < 0 || i >= len(all) {
		return ""
	}
	return all[i].Text
}

// Syntax has the comments and quotes of one database.
type Syntax struct{ token *regexp.Regexp }

const (
	plainString   = `'(?:[^']|'')*'`
	escapedString = `'(?:[^'\\]|''|\\.)*'`
	doubleQuoted  = `"(?:[^"]|"")*"`
	backQuoted    = "`(?:[^`]|``)*`"
)

// The syntax of each database.
var (
	Postgres = newSyntax(`--`, doubleQuoted, `[eE]`+escapedString+`|`+plainString+`|\$\$.*?\$\$|\$\pL\w*\$.*?\$\pL\w*\$`)
	MySQL    = newSyntax(`--[ \t]|#`, backQuoted+`|"(?:[^"\\]|""|\\.)*"`, escapedString)
	SQLite   = newSyntax(`--`, doubleQuoted+`|`+backQuoted+`|\[[^\]]*\]`, plainString)
)

func newSyntax(lineComment, quotedName, literal string) Syntax {
	return Syntax{regexp.MustCompile(`(?s)((?:` + lineComment + `)[^\n]*|/\*.*?\*/)|(` + quotedName + `)|` + literal + `|[\w$[:^ascii:]]+|\S`)}
}

// Scan returns the tokens of sql.
func (s Syntax) Scan(sql string) (all Tokens) {
	for _, match := range s.token.FindAllStringSubmatchIndex(sql, -1) {
		text, comment, quoted := strings.ToLower(sql[match[0]:match[1]]), match[2] >= 0, match[4] >= 0
		if quoted {
			quote := text[len(text)-1:]
			text = strings.ReplaceAll(text[1:len(text)-1], quote+quote, quote)
		}
		if !comment {
			all = append(all, Token{text, match[0], match[1]})
		}
	}
	return all
}
