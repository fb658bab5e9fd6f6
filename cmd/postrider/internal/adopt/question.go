package adopt

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Question is a decision that the evidence does not settle.
type Question struct {
	Text    string
	Seen    []string // the evidence
	Options []Option // the least harmful first
}

// Option is one answer.
type Option struct {
	Meaning string
	Args    []string // flags of the adopt command
	backlog bool     // see withBacklog
}

func option(meaning string, args ...string) Option { return Option{Meaning: meaning, Args: args} }

// Questions is the error of a proposal that needs answers.
type Questions []Question

func (q Questions) Error() string {
	if len(q) == 1 {
		return "1 question is open"
	}
	return fmt.Sprintf("%d questions are open", len(q))
}

// Later returns the questions that would follow if each question got its first answer, so that one
// run can show them all. propose tries a set of answers. Its other errors end the search, because
// the user has not given those answers.
func (q Questions) Later(a Answers, propose func(Answers) error) (later Questions) {
	for open := q; len(open) > 0; {
		for _, question := range open {
			var err error
			if a, err = a.with(question.Options[0]); err != nil {
				return later
			}
		}
		next, _ := errors.AsType[Questions](propose(a))
		asked := slices.Concat(q, later)
		open = slices.DeleteFunc(next, func(n Question) bool {
			return slices.ContainsFunc(asked, func(o Question) bool { return o.Text == n.Text })
		})
		later = append(later, open...)
	}
	return later
}

// Lines renders the question with its evidence and its numbered options.
func (q Question) Lines() []string {
	lines := []string{"question: " + q.Text}
	for _, seen := range q.Seen {
		lines = append(lines, "  seen: "+seen)
	}
	for i, o := range q.Options {
		lines = append(lines, fmt.Sprintf("  %d. %s", i+1, o.Meaning))
		if o.Args != nil {
			lines = append(lines, "       "+shell(o.Args...))
		}
	}
	return lines
}

var shellSafe = regexp.MustCompile(`^[\w.,/:-]+$`)

// shell renders arguments so that a POSIX shell reads them back.
func shell(args ...string) string {
	quoted := make([]string, len(args))
	for i, arg := range args {
		switch {
		case shellSafe.MatchString(arg):
			quoted[i] = arg
		case strings.Contains(arg, "'") && !strings.ContainsAny(arg, "\"$`\\!"):
			quoted[i] = `"` + arg + `"`
		default:
			quoted[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// report collects the notes and the questions for the user.
type report struct {
	writes    bool // the user has said that the relay marks or deletes rows
	notes     []string
	questions Questions
}

func (r *report) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *report) ask(text string, seen []string, options ...Option) {
	r.questions = append(r.questions, Question{Text: text, Seen: seen, Options: options})
}

// The answers that fit any table.
var (
	allSent       = option("All of these rows were sent. Leave the table as it is, and send only rows that are written from now on.", "--read-only", "--start", "now")
	fromBeginning = option("No row was sent. Leave the table as it is, and send every row.", "--read-only", "--start", "beginning")
	deleteSent    = option("No row was sent. Send each and then DELETE it.", "--delete")
)

// askProgress asks which rows were sent, and orders the answers by the harm that they can do.
// allSent neither sends nor changes an existing row, so it comes first unless it would skip a
// backlog. Deletion cannot be undone and comes last.
func (r *report) askProgress(text string, seen []string, options ...Option) {
	if !r.writes {
		options = slices.Concat([]Option{allSent}, options)
	}
	harm := func(o Option) int {
		switch {
		case slices.Contains(o.Args, "--delete"):
			return 2
		case o.backlog:
			return 0
		}
		return 1
	}
	slices.SortStableFunc(options, func(a, b Option) int { return harm(a) - harm(b) })
	r.ask(text, seen, options...)
}

// withBacklog records whether there is evidence for the unsent rows that the option claims.
func (o Option) withBacklog(evident bool) Option {
	o.backlog = evident
	return o
}
