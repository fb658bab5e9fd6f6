package importer

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

// The transforms and predicates that are supported.
const (
	eventRouter  = "EventRouter"
	regexRouter  = "RegexRouter"
	dropFilter   = "Filter"
	insertHeader = "InsertHeader"

	topicMatches = "TopicNameMatches"
	isTombstone  = "RecordIsTombstone"
	hasHeader    = "HasHeaderKey"
)

// transform is one step of a connector's chain.
type transform struct {
	options
	kind string
	// predicate is "" for a transform that always applies. operand is its pattern or its header.
	predicate, operand string
	negate             bool
}

func readTransforms(connector options) (chain []transform) {
	for _, name := range connector.list("transforms") {
		t := transform{options: connector.under("transforms." + name)}
		t.kind, t.negate = t.class("type"), t.flag("negate")
		scripted := t.kind == dropFilter && strings.HasPrefix(t.raw("type"), "io.debezium.")
		if scripted || !slices.Contains([]string{eventRouter, regexRouter, dropFilter, insertHeader}, t.kind) {
			t.unsupported("type")
		}
		if name := t.text("predicate", ""); name != "" {
			p := connector.under("predicates." + name)
			switch t.predicate = p.class("type"); t.predicate {
			case topicMatches:
				t.operand = p.required("pattern")
				p.pattern("pattern", t.operand)
			case hasHeader:
				t.operand = p.required("name")
			case isTombstone:
			default:
				p.unsupported("type")
			}
		}
		chain = append(chain, t)
	}
	if !slices.ContainsFunc(chain, func(t transform) bool { return t.kind == eventRouter }) {
		connector.refuse("transforms has no io.debezium.transforms.outbox.EventRouter, so this is no outbox connector")
	}
	return chain
}

// journey follows the change events of one table through the transforms.
type journey struct {
	// topic returns the events' topic before the router. It is a function because topic.prefix
	// rarely matters, and may then be a placeholder.
	topic func() string
	// has reports whether the table has a column.
	has func(column string) bool

	settings        config.Debezium
	routed, dropped bool
}

func (j *journey) pass(t transform) {
	byTopic := j.routed && t.predicate == topicMatches // the answer differs from row to row
	switch {
	case j.dropped, j.routed && t.kind == eventRouter: // a router leaves routed records alone
	case byTopic && t.kind == regexRouter:
		rule := t.rule("regex", "replacement", config.TopicRule{})
		if t.negate {
			rule.Unless = t.operand
		} else {
			rule.If = t.operand
		}
		j.settings.Topics = append(j.settings.Topics, rule)
	case byTopic && t.kind == dropFilter && !t.negate && heartbeats.MatchString(t.operand):
	case byTopic, j.routed && t.predicate == isTombstone:
		t.refuse("%spredicate: %s is not supported for %s after the event router", t.prefix, t.predicate, t.kind)
	case t.predicate == "" || j.satisfies(t) != t.negate:
		j.apply(t)
	}
}

// heartbeats matches the patterns for Debezium's heartbeat topic, to which the relay sends nothing.
var heartbeats = regexp.MustCompile(`^[^|]*debezium\\?[-.]heartbeat[^|]*$`)

func (j *journey) satisfies(t transform) bool {
	switch t.predicate {
	case topicMatches:
		return t.pattern("predicate", t.operand).MatchString(j.topic())
	case hasHeader:
		return j.settings.Constants[t.operand] != "" || j.routed && t.operand == "id" ||
			slices.ContainsFunc(j.settings.Headers, func(h string) bool { return strings.HasSuffix(":"+h, ":"+t.operand) })
	}
	return false // an insert is no tombstone
}

// plainLiteral matches the literals that InsertHeader keeps as they are. It parses others as numbers, dates or lists.
var plainLiteral = regexp.MustCompile(`^([A-Za-z/_][^"\\]*|0|[1-9]\d{0,17}|\d+(\.\d+){2,}|[1-9]\.\d)$`)

func (j *journey) apply(t transform) {
	switch t.kind {
	case eventRouter:
		j.routed = true
		j.route(t)
	case dropFilter:
		j.dropped = true
	case insertHeader:
		name, value := t.required("header"), t.required("value.literal")
		if !plainLiteral.MatchString(value) || value == "null" || j.settings.Constants[name] != "" {
			t.unsupported("value.literal")
		}
		j.settings.Constants[name] = value
	case regexRouter:
		rule := t.rule("regex", "replacement", config.TopicRule{})
		if j.routed {
			j.settings.Topics = append(j.settings.Topics, rule)
		} else if rename, err := connect.NewRename(rule.Regex, rule.Replacement); err == nil {
			before := j.topic
			j.topic = func() string { return rename.Apply(before()) }
		}
	}
}

// rule reads a regular expression and its replacement, in which ${NAME} is a group and no placeholder.
func (t transform) rule(regex, replacement string, byDefault config.TopicRule) config.TopicRule {
	rule := config.TopicRule{Regex: t.text(regex, byDefault.Regex), Replacement: cmp.Or(t.raw(replacement), byDefault.Replacement)}
	switch _, err := connect.NewRename(rule.Regex, rule.Replacement); {
	case rule.Regex == "":
		t.unsupported(regex)
	case err != nil:
		t.refuse("%s%s%.200v", t.prefix, strings.TrimSuffix(regex, "regex"), err)
	case !topicTemplate.MatchString(rule.Replacement):
		t.refuse("%s%s is empty, or has a character that no Kafka topic can have", t.prefix, replacement)
	}
	return rule
}

var topicTemplate = regexp.MustCompile(`^(\\?[\w.-]|\$\d|\$\{\w+\})+$`)

// routerOptions matches the options of the event router, with those that have no effect on an insert.
var routerOptions = regexp.MustCompile(`^(type|predicate|negate|(table|debezium)\.op\.invalid\.behavior|field\.name\.adjustment\.mode|` +
	`route\.(by\.field|topic\.(regex|replacement)|tombstone\.on\.empty\.payload)|` +
	`table\.(field\.event\.(id|key|type|payload|timestamp|schema\.version)|fields\.additional\.placement|field\.additional\.missing|` +
	`expand\.json\.payload|json\.payload\.(null|empty\.array)\.behavior))$`)

// route reads the options of the event router.
func (j *journey) route(t transform) {
	s, field := &j.settings, t.under("table.field.event")
	s.ID, s.Key, s.Payload = field.text("id", "id"), field.text("key", "aggregateid"), field.text("payload", "payload")
	s.RouteBy, s.Timestamp = t.text("route.by.field", "aggregatetype"), field.text("timestamp", "")
	s.Topics = []config.TopicRule{t.rule("route.topic.regex", "route.topic.replacement",
		config.TopicRule{Regex: "(?<routedByValue>.*)", Replacement: "outbox.event.${routedByValue}"})}
	s.Tombstones = t.flag("route.tombstone.on.empty.payload")
	if s.ExpandJSON = t.flag("table.expand.json.payload"); s.ExpandJSON {
		s.KeepNulls = t.oneOf("table.json.payload.null.behavior", "ignore", "optional_bytes") != "ignore"
		s.KeepEmptyArrays = t.oneOf("table.json.payload.empty.array.behavior", "ignore", "optional_string") != "ignore"
		t.oneOf("field.name.adjustment.mode", "none")
	}
	if j.place(t); s.Envelope != nil {
		s.EnvelopeVersion = field.text("schema.version", "")
	}
	for _, name := range t.names() {
		switch {
		case name == "table.field.event.payload.id" && field.raw("key") == "" && !j.has(s.Key): // the key of Debezium 1
			s.Key = t.text(name, "")
		case strings.HasPrefix(name, "tracing."):
			t.warn("%stracing.*: the relay does not continue Debezium's traces; if the worker runs OpenTelemetry, its trace headers will be missing", t.prefix)
		case !routerOptions.MatchString(name):
			t.warn("%s%.80s is ignored, because Debezium 3 does not know it either", t.prefix, name)
		}
	}
}

// place reads a list of COLUMN:PLACEMENT[:ALIAS].
func (j *journey) place(t transform) {
	const option = "table.fields.additional.placement"
	s, lenient, enveloped := &j.settings, t.oneOf("table.field.additional.missing", "error", "ignore") == "ignore", false
	for _, item := range t.list(option) {
		parts := strings.Split(item, ":")
		for i := range parts {
			parts[i] = strings.TrimSpace(parts[i])
		}
		if len(parts) < 2 || len(parts) > 3 {
			t.refuse("%s%s: %.80q is not of the form COLUMN:PLACEMENT[:ALIAS]", t.prefix, option, item)
			continue
		}
		column, placement := parts[0], strings.ToLower(parts[1])
		named := strings.Join(slices.Compact(slices.Delete(parts, 1, 2)), ":")
		switch enveloped = enveloped || placement == "envelope"; {
		case lenient && !j.has(column):
		case placement == "header":
			s.Headers = append(s.Headers, named)
		case placement == "envelope":
			s.Envelope = append(s.Envelope, named)
		case placement == "partition":
			s.Partition = column
		default:
			t.refuse("%s%s: %.80q is not header, envelope or partition", t.prefix, option, placement)
		}
	}
	if enveloped && s.Envelope == nil {
		t.refuse("%s%s: an envelope is not supported for a table that has none of its columns", t.prefix, option)
	}
}
