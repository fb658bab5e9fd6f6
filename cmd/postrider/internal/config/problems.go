package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Problem is one thing that is wrong with a configuration.
type Problem struct {
	// Path is where: databases[0].retention.
	Path string
	// Text is what, without any secret.
	Text string
}

func (p Problem) String() string {
	if p.Path == "" {
		return p.Text
	}
	return p.Path + ": " + p.Text
}

// Problems are all the things that are wrong, in the order of the file's
// fields. As an error it means exit code 2.
type Problems struct {
	// Source is the file's name, or "" without a file.
	Source string
	List   []Problem
	unread map[string]bool
	// unset are the problems in List that are about a variable that is not set.
	unset []Problem
}

// maxShown bounds the problems that an error lists.
const maxShown = 100

// Error is one line for one problem, and one more for each where there are
// several.
func (p *Problems) Error() string {
	var b strings.Builder
	if p.Source != "" {
		b.WriteString(p.Source + ": ")
	}
	if len(p.List) == 1 {
		b.WriteString(p.List[0].String())
		return b.String()
	}
	fmt.Fprintf(&b, "%d problems", len(p.List))
	for _, problem := range p.List[:min(len(p.List), maxShown)] {
		b.WriteString("\n  " + problem.String())
	}
	if len(p.List) > maxShown {
		fmt.Fprintf(&b, "\n  and %d more", len(p.List)-maxShown)
	}
	return b.String()
}

// Add notes a problem that was found later: in what an adapter says of its
// options.
func (p *Problems) Add(path, text string) { p.List = append(p.List, Problem{path, text}) }

// add notes a problem, unless the value at the path could not even be read:
// what then follows from its default says nothing new.
func (p *Problems) add(path, format string, args ...any) {
	if !p.unread[path] {
		p.List = append(p.List, Problem{path, fmt.Sprintf(format, args...)})
	}
}

// addUnread notes that the value at the path could not be read.
func (p *Problems) addUnread(path, format string, args ...any) {
	p.add(path, format, args...)
	if p.unread == nil {
		p.unread = map[string]bool{}
	}
	p.unread[path] = true
}

// addUnset notes that the value at the path refers to a variable that is not set.
func (p *Problems) addUnset(path, variable string) {
	problem := Problem{path, "the variable " + variable + " is not set"}
	p.addUnread(path, "%s", problem.Text)
	p.unset = append(p.unset, problem)
}

// replaced withdraws the problems about unset variables in and below some fields of a
// section, because a flag has replaced those fields.
func (p *Problems) replaced(section string, fields ...string) {
	for _, problem := range p.unset {
		rest, inSection := strings.CutPrefix(problem.Path, section+".")
		if field, _, _ := strings.Cut(rest, "."); inSection && slices.Contains(fields, field) {
			p.List = slices.DeleteFunc(p.List, func(other Problem) bool { return other == problem })
			delete(p.unread, problem.Path)
		}
	}
}

// Err returns p in the file's order, or nil if nothing is wrong.
func (p *Problems) Err() error {
	if len(p.List) == 0 {
		return nil
	}
	order := sections()
	slices.SortStableFunc(p.List, func(a, b Problem) int { return cmp.Compare(rank(order, a.Path), rank(order, b.Path)) })
	return p
}

// rank orders problems by section, in the order in which Config lists them, and
// in a section by item.
func rank(order []string, path string) int {
	for i, section := range order {
		if rest, ok := strings.CutPrefix(path, section); ok {
			item, _, _ := strings.Cut(strings.TrimPrefix(rest, "["), "]")
			n, _ := strconv.Atoi(item)
			return i<<32 + n
		}
	}
	return -1
}

// SplitErrors returns the errors that were joined, below whatever marks them.
func SplitErrors(err error) []error {
	if err == nil {
		return nil
	}
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		if joined, ok := inner.(interface{ Unwrap() []error }); ok {
			return joined.Unwrap()
		}
	}
	return []error{err}
}
