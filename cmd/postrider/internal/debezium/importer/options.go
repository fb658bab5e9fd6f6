package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connectorfile"
	"github.com/postrider/postrider/internal/text/input"
)

// report collects what an import has to say, each line once, so that one run names all obstacles.
type report struct{ refusals, warnings []string }

func addOnce(lines *[]string, line string) {
	const most = 50
	if len(*lines) < most && !slices.Contains(*lines, line) {
		*lines = append(*lines, line)
	}
}

func (r *report) refuse(format string, args ...any) {
	addOnce(&r.refusals, fmt.Sprintf(format, args...))
}

func (r *report) warn(format string, args ...any) { addOnce(&r.warnings, fmt.Sprintf(format, args...)) }

func (r *report) err() error {
	if len(r.refusals) == 0 {
		return nil
	}
	return Refusal{errors.New(strings.Join(r.refusals, "; "))}
}

// Refusal is the error for a connector whose records Postrider cannot reproduce.
type Refusal struct{ error }

// options reads the options under a prefix, and reports those that it cannot use by their full names.
type options struct {
	*report
	all    connectorfile.Options
	prefix string
}

func (o options) under(name string) options {
	o.prefix += name + "."
	return o
}

// raw returns a value that may hold a placeholder.
func (o options) raw(name string) string { return o.all[o.prefix+name] }

// names lists the options that have a value.
func (o options) names() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(o.all)) {
		if rest, ok := strings.CutPrefix(name, o.prefix); ok && o.all[name] != "" {
			names = append(names, rest)
		}
	}
	return names
}

// placeholder matches the start of what a config provider, a shell or a template would fill in.
var placeholder = regexp.MustCompile(`\$\{|\{\{`)

func (o options) text(name, byDefault string) string {
	if placeholder.MatchString(o.raw(name)) {
		o.refuse("%s%s has a placeholder: write its value into a copy of the file", o.prefix, name)
		return byDefault
	}
	return cmp.Or(o.raw(name), byDefault)
}

func (o options) required(name string) string {
	if o.raw(name) == "" {
		o.unsupported(name)
	}
	return o.text(name, "")
}

func (o options) unsupported(name string) {
	if value := o.raw(name); value == "" {
		o.refuse("%s%s is missing", o.prefix, name)
	} else if className.MatchString(value) {
		o.refuse("%s%s: %s is not supported", o.prefix, name, value)
	} else {
		o.refuse("%s%s: %s is not supported", o.prefix, name, input.Quote(value))
	}
}

var className = regexp.MustCompile(`^[\w.$]{1,200}$`)

// oneOf returns a value in lower case. The first choice is the default.
func (o options) oneOf(name string, choices ...string) string {
	value := strings.ToLower(o.text(name, choices[0]))
	if !slices.Contains(choices, value) {
		o.unsupported(name)
		return choices[0]
	}
	return value
}

func (o options) flag(name string) bool { return o.oneOf(name, "false", "true") == "true" }

func (o options) list(name string) (items []string) {
	for item := range strings.SplitSeq(o.text(name, ""), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// class returns the simple name of a class of Kafka or Debezium, and the full name of any other.
func (o options) class(name string) string {
	class := o.text(name, "")
	if strings.HasPrefix(class, "org.apache.kafka.") || strings.HasPrefix(class, "io.debezium.") {
		return class[strings.LastIndex(class, ".")+1:]
	}
	return class
}

// pattern compiles an expression of the named option. After a refusal, it matches only the empty text.
func (o options) pattern(name, expression string) *regexp.Regexp {
	pattern, err := connect.Pattern(expression)
	if err != nil {
		o.refuse("%s%s: %.200v", o.prefix, name, err)
		return regexp.MustCompile(`^$`)
	}
	return pattern
}

// listedPattern matches one expression of a list. A comma in braces or brackets does not end it.
var listedPattern = regexp.MustCompile(`(?:\\.|\{[^}]*\}|\[[^\]]*\]|[^,])+`)

// lists returns the expressions of an include list and an exclude list, such as those of "table".
func (o options) lists(subject string) (include, exclude []string) {
	read := func(name, former string) []string {
		patterns := listedPattern.FindAllString(o.text(subject+name, o.text(subject+former, "")), -1)
		for i := range patterns {
			patterns[i] = strings.TrimSpace(patterns[i])
		}
		return patterns
	}
	return read(".include.list", ".whitelist"), read(".exclude.list", ".blacklist")
}

// filter returns the test that [options.lists] make.
func (o options) filter(subject string) func(string) bool {
	compile := func(name string, patterns []string) *regexp.Regexp {
		if patterns == nil {
			return nil
		}
		return o.pattern(subject+name, "(?i)"+strings.Join(patterns, "|"))
	}
	included, excluded := o.lists(subject)
	include, exclude := compile(".include.list", included), compile(".exclude.list", excluded)
	return func(name string) bool {
		return (include == nil || include.MatchString(name)) && (exclude == nil || !exclude.MatchString(name))
	}
}
