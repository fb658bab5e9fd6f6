package existing

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted"
)

// constraints asks if a CHECK demands a value in sent rows that the relay does not write. The
// relay would send such a row and then fail to mark it.
func (p *proposer) constraints() {
	m := &p.m
	if len(p.questions) > 0 || m.Sent.As == adopted.SentDelete || m.Sent.As == adopted.SentCursor {
		return
	}
	for _, c := range p.free(func(c *Column) bool { return c.Nullable && !c.Generated && m.OnSent[c.Name] == "" }) {
		clauses := p.checkClauses()
		i := slices.IndexFunc(clauses, func(clause string) bool { return p.demands(clause, c) })
		if i < 0 {
			continue
		}
		p.ask("How can a row be marked as sent? A constraint demands "+c.Name+" in sent rows, and the relay does not write it.",
			append(p.seen(c), "a constraint is "+clauses[i]),
			option("Leave the table as it is, and send the unsent rows. Give these flags in place of any that name a mark or a status.",
				"--read-only", "--start", "beginning", "--where", p.unsentCondition()),
			option("Mark the rows. Before the relay starts, you change the constraint or add "+c.Name+" to on_sent.", "--unused", c.Name))
		return
	}
}

// demands reports whether a constraint requires a column in sent rows that unsent rows lack.
func (p *proposer) demands(clause string, c *Column) bool {
	m := &p.m
	statuses := slices.Concat(compared(clause, m.Status.Column))
	bySent := m.Status.Sent != "" && slices.Contains(statuses, m.Status.Sent)
	equal, unequal := compared(clause, c.Name)
	if !bySent && !mentions(clause, m.Sent.Column) || !slices.Contains(slices.Concat(equal, unequal), "") {
		return false
	}
	null := func(r Row) bool { _, ok := r[c.Name]; return !ok }
	if p.Sample.any(p.isPending) && !p.Sample.any(func(r Row) bool { return p.isPending(r) && null(r) }) {
		return false
	}
	if p.Sample.any(p.wasSent) {
		return !p.Sample.any(func(r Row) bool { return p.wasSent(r) && null(r) })
	}
	return bySent && len(distinct(statuses)) == 1 && slices.Contains(unequal, "")
}

// unsentCondition is SQL for the rows that the mapping so far would send.
func (p *proposer) unsentCondition() string {
	conditions := slices.Clone(p.where[len(p.answers.Where):])
	if c := p.column(p.m.Status.Column); c != nil {
		conditions = append(conditions, p.among(c, p.m.Status.Pending))
	}
	if c := p.column(p.m.Sent.Column); c != nil {
		conditions = append(conditions, p.unset(c))
	}
	return strings.Join(conditions, " AND ")
}

// checkClauses returns each CHECK constraint by itself. A text of the catalog is either one
// constraint or a whole CREATE TABLE statement.
func (t *Table) checkClauses() (clauses []string) {
	for _, text := range t.Checks {
		if tokens := tokenize(text); len(tokens) == 0 || !tokens[0].is("create") {
			clauses = append(clauses, text)
			continue
		}
		start, depth := -1, 0
		for _, at := range checkPattern.FindAllStringIndex(text, -1) {
			switch part := text[at[0]:at[1]]; {
			case start < 0 && strings.EqualFold(part, "check"):
				start = at[0]
			case start >= 0 && part == "(":
				depth++
			case start >= 0 && part == ")":
				if depth--; depth <= 0 {
					clauses, start, depth = append(clauses, text[start:at[1]]), -1, 0
				}
			}
		}
	}
	return clauses
}

// checkPattern finds quoted texts, parentheses and the keyword CHECK.
var checkPattern = regexp.MustCompile(`'[^']*'|"[^"]*"|` + "`[^`]*`" + `|[()]|(?i:\bcheck\b)`)
