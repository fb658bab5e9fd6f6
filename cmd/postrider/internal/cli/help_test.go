package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/usage"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// parseExample does what cobra does before it runs a command, and returns that command.
func parseExample(args []string) (*cobra.Command, error) {
	root := commandTree()
	if err := usage.CheckCommand(root, args); err != nil {
		return nil, err
	}
	cmd, rest, err := root.Find(args)
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err == nil {
		err = cmd.ValidateArgs(cmd.Flags().Args())
	}
	if err == nil {
		err = cmd.ValidateFlagGroups()
	}
	return cmd, err
}

func TestHelp_EveryCommandHasExamplesThatParse(t *testing.T) {
	t.Parallel()
	for _, cmd := range usage.All(commandTree()) {
		path := cmd.CommandPath()
		if cmd.Hidden || cmd.HasParent() && cmd.Parent().Hidden {
			continue
		}
		own := 0
		for _, line := range clitest.Lines(cmd.Example) {
			if strings.HasPrefix(line, "  # ") {
				continue
			}
			args, found := clitest.ExampleArgs(line)
			if !found {
				t.Errorf("%s: %q is neither a comment nor a command", path, line)
				continue
			}
			meant, err := parseExample(args)
			if err != nil {
				t.Errorf("%s: %q: %v", path, line, err)
			} else if strings.HasPrefix(meant.CommandPath(), path) {
				own++
			}
		}
		if own == 0 && !strings.HasPrefix(path, "postrider completion") || cmd.Short == "" {
			t.Errorf("%s needs a summary and an example in internal/cli/help/pages", path)
		}
		clitest.Contains(t, clitest.Must(t, nil, argsOf(cmd, "--help")...), cmd.Example, strings.TrimSpace(cmd.Long))
	}
}

func TestHelp_TheReferenceNamesEveryCommand(t *testing.T) {
	t.Parallel()
	page := clitest.Shipped(t, "docs/reference/cli.md")
	for _, cmd := range usage.All(commandTree())[1:] {
		name := strings.Join(argsOf(cmd), " ")
		if cmd.IsAvailableCommand() && !cmd.Parent().Hidden && !regexp.MustCompile("(`|postrider |## )"+name+`\b`).MatchString(page) {
			t.Errorf("docs/reference/cli.md does not mention %q", name)
		}
	}
}

func TestHelp_BeginsWithDemoAndInit(t *testing.T) {
	t.Parallel()
	if help := clitest.Must(t, nil, "--help"); !regexp.MustCompile(`Get started:\n  demo .*\n  init `).MatchString(help) {
		t.Errorf("other commands come first:\n%s", help)
	}
}

func TestHelp_LeavesOutTheFlagsOfTheLibraries(t *testing.T) {
	t.Parallel()
	help := clitest.Must(t, nil, "relay", "--help")
	clitest.Contains(t, help, "--once", "--log-format")
	if shown := regexp.MustCompile(`--(until-stdin-closes|report-start|handler-\w+|\w+-schema)`).FindAllString(help, -1); shown != nil {
		t.Errorf("the help shows %q", shown)
	}
}
