package advice

import (
	"slices"
	"strings"
)

// Withheld stands in the place of a command that cannot be shown as it is.
const Withheld = "(command not shown, see postrider status)"

// Around passes a text through change, but not the commands that it has in double quotes: a changed
// command could select other events, or run the text of a name. One that [Shows] refuses is withheld.
// The text may be a line of JSON or of a log, in which the quotes are escaped.
func Around(text string, change func(string) string, fit func(word string) bool) string {
	var out strings.Builder
	from := 0
	for _, at := range quotedCommand.FindAllStringIndex(text, -1) {
		start := at[0] + 1
		command := strings.TrimRight(text[start:at[1]-1], `\`)
		out.WriteString(change(text[from:start]))
		from = start + len(command)
		if !Shows(command, fit) {
			command = Withheld
		}
		out.WriteString(command)
	}
	out.WriteString(change(text[from:]))
	return out.String()
}

// Shows reports whether each word of a command is fit to be shown.
func Shows(command string, fit func(word string) bool) bool {
	return !slices.ContainsFunc(shellWord.FindAllString(command, -1), func(word string) bool { return !fit(word) })
}

// forLog withholds the commands into which a log's format would put backslashes.
func forLog(text string) string {
	return Around(text, func(s string) string { return s }, func(word string) bool { return !strings.ContainsAny(word, `\"`) })
}
