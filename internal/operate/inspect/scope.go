package inspect

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/escape"
)

// Scope holds the flags that select an outbox. A suggested command needs them, or it would act
// on the outbox of the default configuration.
type Scope struct {
	Config, Schema, Table, Prefix, Only, Consumer string
	// ByURL says that --database was given. Its value may hold a password, so commands get a
	// placeholder, which is refused until the operator replaces it.
	ByURL bool
}

var (
	quotedCommand = regexp.MustCompile(`"postrider (?:'[^']*'|\\'|[^"'])*"`)
	shellWord     = regexp.MustCompile(`(?:'[^']*'|\\'|\S)+`)
)

// Command appends the flags that a command does not have yet.
func (s Scope) Command(command string) string {
	if command == "postrider relay" && s.Consumer != "" {
		command = "postrider consume --name " + escape.Shell(s.Consumer)
	}
	if strings.HasPrefix(command, "postrider consume") {
		s.Consumer = ""
	}
	if command == "postrider relay" { // a relay serves the whole configuration
		s.Only = ""
	}
	url := ""
	if s.ByURL {
		url = "URL"
	}
	words, parts := shellWord.FindAllString(command, -1), []string{command}
	for _, flag := range []struct{ name, value string }{
		{"--config", s.Config},
		{"--database", url},
		{"--schema", s.Schema},
		{"--table", s.Table},
		{"--prefix", s.Prefix},
		{"--only", s.Only},
		{"--consumer", s.Consumer},
	} {
		if flag.value != "" && !slices.Contains(words, flag.name) {
			parts = append(parts, flag.name, escape.Shell(flag.value))
		}
	}
	return strings.Join(parts, " ")
}

// Hint applies [Scope.Command] to each command that a hint has in double quotes.
func (s Scope) Hint(hint string) string {
	return quotedCommand.ReplaceAllStringFunc(hint, func(quoted string) string {
		return `"` + s.Command(quoted[1:len(quoted)-1]) + `"`
	})
}
