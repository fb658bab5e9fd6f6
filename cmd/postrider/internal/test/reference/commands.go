package reference

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// sharedFrom is the number of commands from which a flag is described once for all of them.
const sharedFrom = 4

// Commands renders cli.md from the help of root and of every visible command below it.
func Commands(root *cobra.Command) string {
	p := newPage("Commands", "the commands and cmd/postrider/internal/cli/help/pages")
	p.block("This page has the help of every command, in the groups of `postrider --help`. " +
		"To choose among the commands that remove or resend events, see [Operator commands](../guides/operator-commands.md#which-command-do-i-need). " +
		"See also [accepted input](input.md), [exit codes and JSON output](output.md) and [how adopt reads a table](../guides/mapping.md#how-adopt-reads-a-table).")
	groups, shared := groupsOf(root), sharedFlags(root)
	var index [][]string
	for _, g := range groups {
		label := "**" + g.title + "**"
		for _, cmd := range g.commands {
			index = append(index, []string{label, fmt.Sprintf("[`%s`](#%[1]s)", cmd.Name()), prose(cmd.Short)})
			label = ""
		}
	}
	p.table(index, "Group", "Command", "Purpose")

	p.block("## " + root.Name())
	addHelp(p, root, shared)
	p.block("## Shared flags")
	p.block("These flags mean the same in several commands. The section of each command lists the shared flags that it takes. " +
		"If a command has a flag of the same name in its own table, that description applies instead. " +
		"An event must match all the flags that select events.")
	p.table(rowsOf(shared), "Flag", "Default", "Meaning")
	for _, g := range groups {
		p.block("## " + g.title)
		for _, cmd := range g.commands {
			addCommand(p, cmd, shared)
		}
	}
	return p.String()
}

// group is one heading of the root's help, with its commands.
type group struct {
	title    string
	commands []*cobra.Command
}

func groupsOf(root *cobra.Command) (groups []group) {
	add := func(id, title string) {
		commands := slices.DeleteFunc(visible(root), func(cmd *cobra.Command) bool { return cmd.GroupID != id })
		if len(commands) > 0 {
			groups = append(groups, group{title, commands})
		}
	}
	for _, g := range root.Groups() {
		add(g.ID, strings.TrimSuffix(g.Title, ":"))
	}
	add("", "Additional commands")
	return groups
}

func visible(parent *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(parent.Commands()), func(cmd *cobra.Command) bool { return !cmd.IsAvailableCommand() })
}

// sharedFlags returns the flags that have the same description in many commands, sorted by name.
func sharedFlags(root *cobra.Command) (shared []flagHelp) {
	uses := map[flagHelp]int{}
	for queue := visible(root); len(queue) > 0; queue = append(queue[1:], visible(queue[0])...) {
		for _, flag := range describe(queue[0].LocalNonPersistentFlags()) {
			uses[flag]++
			if uses[flag] == sharedFrom {
				shared = append(shared, flag)
			}
		}
	}
	slices.SortStableFunc(shared, func(a, b flagHelp) int { return strings.Compare(a.name, b.name) })
	return shared
}

func addCommand(p *page, cmd *cobra.Command, shared []flagHelp) {
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	p.block(strings.Repeat("#", 3+strings.Count(name, " ")) + " " + name)
	addHelp(p, cmd, shared)
	for _, child := range visible(cmd) {
		addCommand(p, child, shared)
	}
}

func addHelp(p *page, cmd *cobra.Command, shared []flagHelp) {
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
	var own []flagHelp
	var sharedNames []string
	for _, flag := range describe(cmd.LocalNonPersistentFlags()) {
		if slices.Contains(shared, flag) {
			sharedNames = append(sharedNames, flag.name)
		} else {
			own = append(own, flag)
		}
	}
	p.table(rowsOf(describe(cmd.PersistentFlags())), "Flag of all subcommands", "Default", "Meaning")
	p.table(rowsOf(own), "Flag", "Default", "Meaning")
	if len(sharedNames) > 0 {
		p.block("[Shared flags](#shared-flags): " + code(sharedNames...) + ".")
	}
	p.fenced("sh", strings.TrimSpace(strings.ReplaceAll(cmd.Example, "\n  ", "\n")))
}

// flagHelp is a flag's name, and the cells of its row in a table.
type flagHelp struct{ name, syntax, byDefault, meaning string }

func describe(flags *pflag.FlagSet) (described []flagHelp) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden || flag.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(flag)
		name := "--" + flag.Name
		syntax := code(strings.TrimSpace(name + " " + value))
		if flag.Shorthand != "" {
			syntax += ", " + code("-"+flag.Shorthand)
		}
		byDefault := flag.DefValue
		if slices.Contains([]string{"false", "0", "0s", "[]"}, byDefault) {
			byDefault = ""
		}
		described = append(described, flagHelp{name, syntax, code(byDefault), prose(usage)})
	})
	return described
}

func rowsOf(flags []flagHelp) (rows [][]string) {
	for _, flag := range flags {
		rows = append(rows, []string{flag.syntax, flag.byDefault, flag.meaning})
	}
	return rows
}
