package connect

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Pattern compiles a regular expression of Java that must match a whole text. It refuses what
// Go's syntax lacks, such as lookahead, or would read in another way.
func Pattern(expression string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(expression); err != nil {
		return nil, err
	}
	if nestedClass.MatchString(expression) {
		return nil, errors.New("unions and intersections of character classes are not supported")
	}
	return regexp.Compile(`^(?:` + expression + `)$`)
}

var nestedClass = regexp.MustCompile(`(^|[^\\])\[(\\.|[^\]\\])*(\[|&&)`)

// Rename is Kafka Connect's RegexRouter.
type Rename struct {
	whole, first *regexp.Regexp
	template     string
}

// NewRename takes a regular expression and a replacement in Java's syntax.
func NewRename(expression, replacement string) (*Rename, error) {
	whole, err := Pattern(expression)
	if err != nil {
		return nil, fmt.Errorf("regex: %w", err)
	}
	r := &Rename{whole: whole, first: regexp.MustCompile(expression)} // Pattern has compiled it
	r.template = reference.ReplaceAllStringFunc(replacement, func(token string) string {
		translated, ok := r.translate(token)
		if !ok {
			err = fmt.Errorf("replacement: %.40q names no group of the regex", token)
		}
		return translated
	})
	return r, err
}

var reference = regexp.MustCompile(`\\.?|\$(\{[^}]*\}|\d*)`)

// translate returns an escape or a reference to a group in Go's syntax.
func (r *Rename) translate(token string) (string, bool) {
	switch {
	case len(token) == 1:
		return "", false
	case token[0] == '\\':
		return strings.ReplaceAll(token[1:], "$", "$$"), true
	case token[1] == '{':
		return token, r.first.SubexpIndex(token[2:len(token)-1]) >= 0
	}
	// Java takes digits for as long as they name a group.
	group, rest := int(token[1]-'0'), token[2:]
	for rest != "" && group*10+int(rest[0]-'0') <= r.first.NumSubexp() {
		group, rest = group*10+int(rest[0]-'0'), rest[1:]
	}
	return fmt.Sprintf("${%d}%s", group, rest), group <= r.first.NumSubexp()
}

// Matches reports whether the expression matches the whole topic.
func (r *Rename) Matches(topic string) bool { return r.whole.MatchString(topic) }

// Apply renames a topic that matches. It replaces the first match, which can be shorter than the topic.
func (r *Rename) Apply(topic string) string {
	if !r.Matches(topic) {
		return topic
	}
	match := r.first.FindStringSubmatchIndex(topic)
	return string(r.first.ExpandString(nil, r.template, topic, match)) + topic[match[1]:]
}
