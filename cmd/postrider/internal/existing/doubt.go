package existing

import (
	"regexp"
	"slices"
	"strings"
)

// descriptiveWords name facts about an event, which do not change when it is sent.
var descriptiveWords = names("type kind class name source origin producer service app application tenant region env environment " +
	"version revision schema format encoding priority aggregate entity operation op action topic key routing exchange channel category " +
	"trace tracing span context span_context tracing_span_context correlation causation user actor locale language currency")

var statusPattern = regexp.MustCompile(`^\pL[\pL\d_ -]*$`)

// isDoubtful reports whether a column could hold the progress although nothing shows that it
// does. That is enough to rule out deletion without a question.
func (p *proposer) isDoubtful(c *Column) bool {
	w, role, noRows := split(c.Name), p.role(c), len(p.Sample.rows()) == 0
	switch {
	case c.Generated || c.Sequence || isDocument(c) || isHeaders(c) || slices.Contains(p.m.IDOf, c.Name):
		return false
	case slices.Contains(headerTexts, plain(c.Name)) || slices.Contains(payloads, plain(c.Name)) || w.has(payloadWords):
		return false
	case role != roleNone:
		return p.Sample == nil && c.Nullable && (role == roleSchedule || role == roleClaim || role == roleUpdated)
	case w.has(descriptiveWords) && w.without(fillers).only(descriptiveWords, names("id")):
		return false
	case len(p.declared(c)) > 0, noRows && c.Nullable:
		return true
	case !is(kindText, kindOther)(c):
		return false
	}
	if initial, ok := c.constantDefault(); ok && statusPattern.MatchString(initial) {
		return true
	}
	if short := c.length() > 0 && c.length() <= shortValue; !p.Sample.any(isSet(c)) {
		return short && c.kind == kindText && !w.has(names("id"))
	}
	return p.hasFewValues(c) && !w.has(names("id")) && !slices.ContainsFunc(p.Sample.values(c.Name), func(v string) bool {
		return v != "" && !statusPattern.MatchString(v)
	})
}

// isUnseenValue reports whether all that is known of a column is that it starts as NULL, and
// that its type is not one of a flag, a time or a list of states.
func (p *proposer) isUnseenValue(c *Column) bool {
	small := c.kind == kindBool || strings.Contains(c.Type, "tinyint") || strings.Contains(c.Type, "smallint")
	_, hasDefault := c.constantDefault()
	return len(p.Sample.rows()) == 0 && c.Nullable && !hasDefault && !small && !p.isTime(c) && p.role(c) == roleNone && len(p.declared(c)) == 0
}

// indexEvidence describes the partial indexes, which may hold the unsent rows, and offers their
// conditions as answers.
func (p *proposer) indexEvidence() (seen []string, options []Option) {
	for _, i := range p.Indexes {
		if !slices.ContainsFunc(p.Columns, func(c Column) bool { return mentions(i.Where, c.Name) && !p.answers.settles(&c) }) {
			continue
		}
		seen = append(seen, "an index has the condition "+i.Where)
		if !i.Unique {
			options = append(options, option("The index holds the unsent rows. The relay sends them and keeps its own progress.",
				"--read-only", "--start", "beginning", "--where", i.Where))
		}
	}
	return seen, options
}
