package reference

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Commands renders cli.md from the help of root and of every visible command below it.
func Commands(root *cobra.Command) string {
	p := newPage("Commands", "the commands and cmd/postrider/internal/cli/help/pages")
	p.block("See also [accepted input](input.md), [exit codes and JSON output](output.md) and [how adopt reads a table](adopt.md).")
	var index [][]string
	for _, cmd := range visible(root) {
		index = append(index, []string{fmt.Sprintf("[`%s`](#%[1]s)", cmd.Name()), prose(cmd.Short)})
	}
	p.table(index, "Command", "Purpose")
	addCommand(p, root)
	return p.String()
}

func visible(parent *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(parent.Commands()), func(cmd *cobra.Command) bool { return !cmd.IsAvailableCommand() })
}

func addCommand(p *page, cmd *cobra.Command) {
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	p.block(strings.Repeat("#", 2+strings.Count(name, " ")) + " " + name)
	if strings.Contains(cmd.Use, " ") { // the command takes arguments
		p.block(code(strings.TrimSuffix(cmd.UseLine(), " [flags]")))
	}
	for paragraph := range strings.SplitSeq(cmd.Long, "\n\n") {
		if strings.Contains("\n"+paragraph, "\n ") { // a list or a table keeps its layout
			p.fenced("text", paragraph)
		} else {
			p.block(prose(paragraph))
		}
	}
	p.table(flagRows(cmd.PersistentFlags()), "Flag of all subcommands", "Default", "Meaning")
	p.table(flagRows(cmd.LocalNonPersistentFlags()), "Flag", "Default", "Meaning")
	p.fenced("sh", strings.TrimSpace(strings.ReplaceAll(cmd.Example, "\n  ", "\n")))
	for _, child := range visible(cmd) {
		addCommand(p, child)
	}
}

func flagRows(flags *pflag.FlagSet) (rows [][]string) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden || flag.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(flag)
		name := code(strings.TrimSpace("--" + flag.Name + " " + value))
		if flag.Shorthand != "" {
			name += ", " + code("-"+flag.Shorthand)
		}
		byDefault := flag.DefValue
		if slices.Contains([]string{"false", "0", "0s", "[]"}, byDefault) {
			byDefault = ""
		}
		rows = append(rows, []string{name, code(byDefault), prose(usage)})
	})
	return rows
}
