package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/usage"
)

// commandTree returns a new root command that is not meant to be run.
func commandTree() *cobra.Command {
	return newApp(nil, io.Discard, io.Discard, nil, buildid.ID{}).root()
}

// argsOf returns the arguments that name a command, followed by more.
func argsOf(cmd *cobra.Command, more ...string) []string {
	return append(strings.Fields(cmd.CommandPath())[1:], more...)
}

func TestUsage_EveryMistypedCommandGetsASuggestion(t *testing.T) {
	t.Parallel()
	for _, cmd := range usage.All(commandTree())[1:] {
		if cmd.Hidden {
			continue
		}
		typo := cmd.Name() + cmd.Name()[len(cmd.Name())-1:]
		args, want := argsOf(cmd.Parent(), typo), []string{fmt.Sprintf("unknown command %q", typo), fmt.Sprintf("did you mean %q?", cmd.CommandPath())}
		for _, variant := range [][]string{
			args,
			append(slices.Clone(args), "--help"),
			append(slices.Clone(args), "--no-such-flag"),
			append([]string{"--schema", "s"}, args...),
			append([]string{"help"}, args...),
		} {
			complains(t, nil, exitMistake, want, variant...)
		}
	}
}

func TestUsage_EveryMistypedFlagGetsASuggestion(t *testing.T) {
	t.Parallel()
	for _, cmd := range usage.All(commandTree()) {
		complains(t, nil, exitMistake, []string{"unknown flag: --databse (did you mean --database?)"}, argsOf(cmd, "--databse="+canary)...)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				complains(t, nil, exitMistake, []string{"(did you mean --" + f.Name + "?)"}, argsOf(cmd, "--"+f.Name+"x")...)
			}
		})
	}
}

func TestUsage_EveryCommandRefusesSurplusArguments(t *testing.T) {
	t.Parallel()
	for _, cmd := range usage.All(commandTree()) {
		if strings.Contains(cmd.Use, "...") || cmd.Name() == "retry" || cmd.Name() == "skip" {
			continue // it takes any number of event ids
		}
		want := "too many arguments"
		switch {
		case cmd.HasSubCommands() || cmd.Name() == "help":
			want = "unknown command"
		case cmd.CommandPath() == "postrider prune":
			want = "prune takes no argument"
		}
		complains(t, nil, exitMistake, []string{want}, argsOf(cmd, canary, canary, canary, canary)...)
	}
}

func TestUsage_ExplainsCommonMistakes(t *testing.T) {
	t.Parallel()
	url := "postgres://u:" + canary + "@127.0.0.1:1/d"
	for line, want := range map[string]string{
		"up":                      `did you mean "postrider migrate up"?`,
		"run":                     `did you mean "postrider relay"?`,
		"migrate banana":          "hint: the commands are: down, print, status, up",
		"migrate " + url:          `unknown command for "postrider migrate"`,
		"status " + url:           "hint: pass a URL with --database",
		"status -database=" + url: "unknown flag: -database (did you mean --database?)",
		"status --database" + url: "unknown flag",
		"status ---db=" + url:     "bad flag syntax",
		"status --db " + url:      "did you mean --database?",
		"status json":             "did you mean --json?",
		"relay --once true":       "--FLAG=true",
		"dead show":               `"postrider dead show" needs an argument`,
		"dead show 1 2":           "takes at most 1, but got 2",
		"--json status":           "put a command's own flags after the command",
	} {
		complains(t, nil, exitMistake, []string{want}, strings.Fields(line)...)
	}
}

func TestUsage_HelpAndCompletionSucceed(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"--schema s":           "Get started:",
		"migrate":              "Available Commands:",
		"migrate --tail":       "Available Commands:",
		"--help migrate":       "postrider migrate [command]",
		"-h migrate up":        "postrider migrate up [flags]",
		"help migrate up":      "postrider migrate up [flags]",
		"completion bash":      "__complete",
		"__complete migrate u": "up\t",
	} {
		contains(t, must(t, nil, strings.Fields(line)...), want)
	}
}
