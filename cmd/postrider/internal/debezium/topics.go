package debezium

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

// topics turns the value of the routing column into a topic.
type topics struct {
	rules []rule
	last  atomic.Pointer[[2]string] // a value and its topic: most batches have only one
}

type rule struct {
	config.TopicRule
	*connect.Rename
	only, except *regexp.Regexp
}

func newTopics(rules []config.TopicRule) (t *topics, err error) {
	t = &topics{}
	for _, settings := range rules {
		r := rule{TopicRule: settings}
		if r.Rename, err = connect.NewRename(r.Regex, r.Replacement); err == nil {
			r.only, err = connect.Pattern(r.If)
		}
		if err == nil {
			r.except, err = connect.Pattern(r.Unless)
		}
		if err != nil {
			return nil, fmt.Errorf("topics: %w", err)
		}
		t.rules = append(t.rules, r)
	}
	return t, nil
}

func (t *topics) apply(value string) string {
	if last := t.last.Load(); last != nil && last[0] == value {
		return last[1]
	}
	topic := value
	for _, r := range t.rules {
		if (r.If == "" || r.only.MatchString(topic)) && (r.Unless == "" || !r.except.MatchString(topic)) {
			topic = r.Apply(topic)
		}
	}
	t.last.Store(&[2]string{value, topic})
	return topic
}

// affixes matches an expression that has one group of any text between fixed texts.
var affixes = regexp.MustCompile(`^\^?([\w.-]|\\\.)*\((\?<\w+>)?\.[*+]\)([\w.-]|\\\.)*\$?$`)

// KeepsTopicsApart reports whether different values of the routing column are sure to give
// different topics, because the rules only change the text around the value.
func (r *Router) KeepsTopicsApart() bool {
	const value = "\x00"
	topic := value
	for _, rule := range r.topics.rules {
		if rule.If+rule.Unless != "" || !affixes.MatchString(rule.Regex) || !rule.Matches(topic) {
			return false
		}
		topic = rule.Apply(topic)
	}
	return strings.Contains(topic, value)
}
