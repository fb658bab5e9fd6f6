package cli

import (
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/input"
)

// unquoteFlags removes the quotes around the names in flags. They arrive where no shell is involved,
// as in a container's arguments, and would name another outbox. A library passes the very names under
// which its application writes, so those stay as they are.
func (l *configLoader) unquoteFlags(cmd *cobra.Command) {
	if ofLibrary, _ := cmd.Flags().GetBool("until-stdin-closes"); ofLibrary { // false without such a flag
		return
	}
	f := &l.flags
	f.config = input.Unquote(f.config)
	f.only = input.Unquote(f.only)
	f.schema = l.unquoteName(f.schema, "--schema")
	f.table = l.unquoteName(f.table, "--table")
	f.prefix = l.unquoteName(f.prefix, "--prefix")
	f.consumer = l.unquoteName(f.consumer, "the consumer's name")
}

func (l *configLoader) unquoteName(given, from string) string {
	name := input.Unquote(given)
	if name != given {
		l.notes.add(config.UnquotedName(from))
	}
	return name
}
