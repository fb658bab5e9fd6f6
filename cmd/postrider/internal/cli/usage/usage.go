// Package usage makes a tree of cobra commands refuse unknown commands, unknown flags and
// surplus arguments, with a suggestion of what the user meant.
//
// A misplaced argument may be a URL with a password, or a part of a payload. The errors
// therefore quote only words that look like the name of a command or a flag.
package usage

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/postrider/postrider/internal/text/suggest"
	"github.com/postrider/postrider/relay"
)

var nameLike = regexp.MustCompile(`^[A-Za-z][A-Za-z_-]{0,30}$`)

// otherNames maps words that other tools use to Postrider's command or flag.
var otherNames = map[string]string{
	"run": "relay", "start": "relay", "serve": "relay", "publish": "write", "send": "write", "setup": "init",
	"follow": "tail", "watch": "tail", "logs": "tail", "ls": "list", "dlq": "dead",
	"db": "database", "dsn": "database", "url": "database", "database-url": "database", "data": "payload", "body": "payload",
}

// Guard installs the checks on root and on every command below it. It also adds cobra's own
// help and completion commands, so set root's output first.
func Guard(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.SetFlagErrorFunc(flagError)
	for _, cmd := range All(root) {
		// Cobra would add the flag only after it has searched for the command, and so take
		// the word after --help for the flag's value.
		cmd.Flags().BoolP("help", "h", false, "show this help")
		switch {
		case cmd.HasSubCommands():
			cmd.Args = noSubcommand
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		case cmd.Name() == "help":
			cmd.Args = helpTopic
		default:
			cmd.Args = explained(cmd.Args)
		}
	}
}

// All returns cmd and every command below it, parents first.
func All(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, child := range cmd.Commands() {
		all = append(all, All(child)...)
	}
	return all
}

// CheckCommand returns an error if args name a command that does not exist. Call it before
// root runs: cobra looks at flags first, so it would answer "relya --once" with an error
// about --once, and "relya --help" with success.
func CheckCommand(root *cobra.Command, args []string) error {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return nil
	}
	cmd, rest, err := root.Find(args)
	if err != nil || !cmd.HasSubCommands() {
		return err
	}
	for i := 0; i < len(rest); i++ {
		if !strings.HasPrefix(rest[i], "-") {
			return noSubcommand(cmd, rest[i:])
		}
		name, _, hasValue := strings.Cut(strings.TrimPrefix(rest[i], "--"), "=")
		if name == "-h" {
			continue
		}
		flag := cmd.Flag(name)
		if flag == nil {
			return nil // the flag parser reports it
		}
		if !hasValue && flag.NoOptDefVal == "" {
			i++
		}
	}
	return nil
}

func noSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	text := fmt.Sprintf("unknown command for %q", cmd.CommandPath())
	if nameLike.MatchString(args[0]) {
		text = fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	}
	if meant := meantCommand(cmd, args[0]); meant != "" {
		text += fmt.Sprintf(" (did you mean %q?)", meant)
	}
	if !cmd.HasParent() {
		return relay.Hint(errors.New(text), fmt.Sprintf(`"%s help" lists the commands`, cmd.Name()))
	}
	return relay.Hint(errors.New(text), "the commands are: "+strings.Join(childNames(cmd), ", "))
}

// meantCommand returns the full name of the command that word probably stands for, or "".
func meantCommand(cmd *cobra.Command, word string) string {
	if name := nearest(word, childNames(cmd)); name != "" {
		return cmd.CommandPath() + " " + name
	}
	for _, other := range All(cmd.Root()) { // the right name under the wrong parent
		if other.Name() == word && other.IsAvailableCommand() {
			return other.CommandPath()
		}
	}
	return ""
}

func childNames(cmd *cobra.Command) (names []string) {
	for _, child := range cmd.Commands() {
		if child.IsAvailableCommand() || child.Name() == "help" || child.Name() == "completion" {
			names = append(names, child.Name())
		}
	}
	return names
}

func nearest(word string, names []string) string {
	if name := otherNames[word]; slices.Contains(names, name) {
		return name
	}
	return suggest.Nearest(word, names)
}

// helpTopic checks the arguments of the help command.
func helpTopic(help *cobra.Command, args []string) error {
	cmd, rest, err := help.Root().Find(args)
	if err != nil {
		return err
	}
	return noSubcommand(cmd, rest)
}

// explained replaces the errors of cobra's argument checks, which quote the argument or
// only count. An error that has a hint is the command's own, and stays.
func explained(check cobra.PositionalArgs) cobra.PositionalArgs {
	if check == nil {
		check = cobra.NoArgs
	}
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if err == nil || relay.HintOf(err) != "" {
			return err
		}
		hint := "usage: " + cmd.UseLine()
		for n, arg := range slices.Backward(args) {
			if check(cmd, args[:n]) != nil {
				continue
			}
			takes := "no arguments"
			if n > 0 {
				takes = fmt.Sprintf("at most %d", n)
			}
			return relay.Hint(fmt.Errorf("too many arguments: %q takes %s, but got %d", cmd.CommandPath(), takes, len(args)),
				cmp.Or(surplusHint(cmd, arg), "put quotes around a value that contains spaces; "+hint))
		}
		return relay.Hint(fmt.Errorf("%q needs an argument", cmd.CommandPath()), hint)
	}
}

func surplusHint(cmd *cobra.Command, arg string) string {
	switch {
	case cmd.Flag(arg) != nil:
		return "did you mean --" + arg + "?"
	case arg == "true" || arg == "false":
		return "a switch takes its value after an equals sign: --FLAG=" + arg
	case strings.Contains(arg, "://") || strings.HasPrefix(arg, "sqlite:"):
		return "pass a URL with --database or --broker"
	}
	return ""
}

func flagError(cmd *cobra.Command, err error) error {
	hint := fmt.Sprintf(`"%s --help" lists the flags`, cmd.CommandPath())
	if _, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		return relay.Hint(errors.New("bad flag syntax: write --NAME VALUE or --NAME=VALUE"), hint)
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return relay.Hint(err, cmp.Or(relay.HintOf(err), hint))
	}
	dashes, name := "--", unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" {
		dashes = "-"
		name, _, _ = strings.Cut(letters, "=")
	}
	text := "unknown flag"
	if nameLike.MatchString(name) {
		text += ": " + dashes + name
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if meant := nearest(name, names); meant != "" {
		text += " (did you mean --" + meant + "?)"
	} else if cmd.HasSubCommands() {
		hint = "put a command's own flags after the command; " + hint
	}
	return relay.Hint(errors.New(text), hint)
}
