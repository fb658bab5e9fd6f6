package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/existing"
	"github.com/postrider/postrider/relay"
)

// say prints lines to the error output. They quote names and values of the table, so anything
// that a terminal would obey is removed.
func (a *adoption) say(lines ...string) {
	for _, line := range lines {
		indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
		fmt.Fprintln(a.stderr, indent+a.secrets.Scrub(oneLine(line)))
	}
}

// listQuestions prints the open questions and returns the error that ends the command.
func (a *adoption) listQuestions(questions existing.Questions) error {
	for _, q := range questions {
		a.say(append(q.Lines(), "")...)
	}
	return relay.Hint(questions, "run the same command again, and add the flags of one answer to each question")
}

// askUser prompts until the user picks an option or types flags. There is no default answer. It
// returns false at the end of the input.
func (a *adoption) askUser(q existing.Question) bool {
	a.say(q.Lines()...)
	for {
		fmt.Fprintf(a.stderr, "Type a number from 1 to %d, or flags: ", len(q.Options))
		line, err := a.prompt.ReadString('\n')
		if err != nil {
			a.say("")
			return false
		}
		if strings.ContainsAny(quotedPattern.ReplaceAllString(line, ""), `'"`) {
			a.say("A quotation mark is not closed.")
			continue
		}
		args := splitArguments(line)
		if n, err := strconv.Atoi(strings.TrimSpace(line)); err == nil && n >= 1 && n <= len(q.Options) {
			args = q.Options[n-1].Args
		}
		if len(args) == 0 || !strings.HasPrefix(args[0], "--") {
			continue
		}
		before := a.answers
		if err := a.flags.Parse(args); err != nil {
			a.answers = before
			a.say(err.Error())
			continue
		}
		a.say("")
		return true
	}
}

var (
	argumentPattern = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\S)+`)
	quotedPattern   = regexp.MustCompile(`'([^']*)'|"([^"]*)"`)
)

// splitArguments splits a line at the spaces outside quotation marks, and removes the marks.
func splitArguments(line string) []string {
	args := argumentPattern.FindAllString(line, -1)
	for i, arg := range args {
		args[i] = quotedPattern.ReplaceAllString(arg, "$1$2")
	}
	return args
}
