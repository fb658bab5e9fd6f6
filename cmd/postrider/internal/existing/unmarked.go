package existing

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/store/adopted"
)

// historySpan is the range of ages from which rows look like a history and not like a backlog.
const historySpan = 7 * 24 * time.Hour

var (
	fromNow       = option("Leave the table as it is, and send only rows that are written from now on.", "--read-only", "--start", "now")
	fromBeginning = option("Leave the table as it is, and send every row.", "--read-only", "--start", "beginning")
	deleteSent    = option("Every row is unsent. Send each and then DELETE it.", "--delete")
)

// unmarked handles a table without a recognised mark. Deletion is proposed only if no column
// and no neighbour could hold the progress, and nothing suggests that the rows are kept.
func (p *proposer) unmarked() {
	suspects, keepers, history := p.free(p.couldHoldProgress), p.progressKeepers(), p.signsOfHistory()
	if key := p.column(p.m.Key); key != nil && p.answers.Key == "" && p.Sample.progresses(isSet(key)) && key.Nullable {
		suspects = append(suspects, key) // such as the id that the broker gave the message
	}
	conditions, indexed := p.indexEvidence()
	doubtful := p.free(func(c *Column) bool { return !slices.Contains(suspects, c) && p.isDoubtful(c) })
	if len(suspects)+len(doubtful)+len(keepers)+len(history)+len(conditions) == 0 {
		p.m.Sent = adopted.Sent{As: adopted.SentDelete}
		return
	}
	if len(suspects) == 0 && len(keepers) == 1 && p.followCursor(keepers[0]) {
		return
	}
	suspects = append(suspects, doubtful...)
	// A column that divides old rows from new ones is the likeliest.
	slices.SortStableFunc(suspects, func(a, b *Column) int { return p.suspicion(b) - p.suspicion(a) })
	var options []Option
	for _, c := range suspects {
		options = append(options, p.readings(c)...)
	}
	seen, starts := p.cursorEvidence(keepers)
	p.ask(whichMark, slices.Concat(p.seen(suspects...), conditions, seen, history), slices.Concat(options, indexed, starts, []Option{fromNow, fromBeginning, deleteSent})...)
}

func (p *proposer) suspicion(c *Column) (n int) {
	if p.role(c) == roleDropped && !p.Sample.progresses(isSet(c)) { // it withdraws a few rows
		return -1
	}
	for _, sign := range []bool{p.role(c) != roleNone, p.searched(c), p.changesWithAge(c)} {
		if sign {
			n++
		}
	}
	return n
}

// changesWithAge reports whether the older rows differ from the newer ones in a column.
func (p *proposer) changesWithAge(c *Column) bool {
	oldest, _ := p.Sample.ends()
	return p.Sample.progresses(isSet(c)) || p.Sample.progresses(func(r Row) bool { return !isSet(c)(r) }) ||
		p.hasFewValues(c) && len(p.Sample.rows()) > 5 && p.Sample.progresses(func(r Row) bool { return r[c.Name] == oldest[c.Name] })
}

func (p *proposer) couldHoldProgress(c *Column) bool {
	w, role := split(c.Name), p.role(c)
	switch {
	case slices.Contains(p.m.IDOf, c.Name) || c.Generated || c.Sequence || slices.Contains(headerTexts, plain(c.Name)) || isHeaders(c):
		return false
	case slices.Contains(payloads, plain(c.Name)) || w.has(payloadWords):
		return c.Nullable && p.Sample.progresses(func(r Row) bool { return !isSet(c)(r) }) // emptied once it was sent
	case role == roleSchedule:
		return c.Nullable && w.has(attemptWords) && (len(p.predicates(c)) > 0 || p.changesWithAge(c))
	case role == roleClaim, role == roleAttempts, role == roleUpdated:
		return p.Sample.progresses(isSet(c)) || role != roleUpdated && 2*p.Sample.count(isSet(c)) > len(p.Sample.rows())
	case role == roleDropped: // a soft delete can be the mark
		return p.Sample.any(isSet(c)) || p.Sample == nil
	case role == roleGivenUp, role == roleFailed, role == roleError, role == roleMaxAttempts, role == roleCreated:
		return false
	case p.isTime(c):
		return c.Nullable || p.usesZero(c) || role != roleNone && c.kind == kindInt && len(p.Sample.rows()) == 0
	case role != roleNone, c.kind == kindBool, w.has(statusWords, sentWords, sendWords, unsentWords), len(p.predicates(c)) > 0:
		return true
	}
	initial, hasDefault := c.constantDefault()
	if slices.ContainsFunc(slices.Concat(p.Sample.values(c.Name), p.declared(c), []string{initial}), func(v string) bool {
		return slices.Contains([]state{statePending, stateSent}, p.stateByName(c, v)) && !slices.Contains(names("created new"), plain(v))
	}) {
		return true
	}
	if w.has(names("version priority partition shard revision")) {
		return false
	}
	small := c.kind == kindInt && p.isFlag(c) && (hasDefault || len(p.Sample.rows()) > 2 || strings.Contains(c.Type, "tinyint") || strings.Contains(c.Type, "smallint")) || c.kind == kindText && c.length() == 1
	oldest, _ := p.Sample.ends()
	leftDefault := hasDefault && oldest != nil && oldest[c.Name] != initial && p.hasFewValues(c)
	return small || leftDefault || p.changesWithAge(c)
}

// signsOfHistory returns the reasons to think that the table keeps its rows on purpose.
func (p *proposer) signsOfHistory() (signs []string) {
	w := split(p.Name)
	if !strings.Contains(plain(p.Name), "outbox") && !w.has(names("queue pending outgoing outbound")) {
		if w.has(names("event events log logs store eventstore journal history audit stream streams ledger changelog changes feed")) {
			signs = append(signs, "the name "+p.Name+" suggests a log that keeps its rows")
		}
		for _, i := range p.Indexes {
			if i.Unique && len(i.Columns) > 1 && split(i.Columns[len(i.Columns)-1]).has(names("version revision sequence seq position")) {
				signs = append(signs, "the unique key ("+strings.Join(i.Columns, ", ")+") is typical of an event store")
			}
		}
	}
	oldest, newest := p.Sample.ends()
	from, to := parseDay(oldest[p.m.CreatedAt]), parseDay(newest[p.m.CreatedAt])
	if !from.IsZero() && to.Sub(from) > historySpan {
		signs = append(signs, fmt.Sprintf("the rows were written over %d days, so the old ones were probably sent and kept", to.Sub(from)/(24*time.Hour)))
	}
	return distinct(signs)
}

// followCursor starts after the id in a neighbour, if that is unambiguous: the neighbour is named
// after the table and has one row, with one integer that is called the last id.
func (p *proposer) followCursor(n *Neighbour) bool {
	id := p.column(p.m.ID)
	positions := slices.DeleteFunc(n.positions(), func(c *Column) bool { return c.kind == kindTime })
	if id == nil || id.kind != kindInt || !n.namedAfter(p.Table) || len(n.Rows) != 1 || len(positions) != 1 {
		return false
	}
	c := positions[0]
	w, value := split(c.Name), n.Rows[0][c.Name]
	_, newest := p.Sample.ends()
	if !w.has(names("last")) || !w.only(names("last id"), sentWords, fillers, split(id.Name)) || !isNumber(value) || number(value) > number(newest[id.Name]) {
		return false
	}
	p.startAfter(value, n.Name+"."+c.Name)
	return true
}

func (p *proposer) startAfter(id, source string) {
	p.m.Sent, p.m.Start = adopted.Sent{As: adopted.SentCursor}, adopted.Start{After: id}
	p.note("The start comes from %s, which Postrider does not update. If the old relay is still running, stop it and run adopt again.", source)
}

// cursorEvidence describes the neighbours, and offers the positions in them as starts.
func (p *proposer) cursorEvidence(keepers []*Neighbour) (seen []string, starts []Option) {
	id := p.column(p.m.ID)
	for _, n := range keepers {
		var columns []string
		for _, c := range n.Columns {
			columns = append(columns, c.Name)
		}
		seen = append(seen, "the table "+n.Name+" ("+strings.Join(columns, ", ")+") could record what was sent")
		for _, c := range n.positions() {
			values := (&Sample{Rows: n.Rows}).values(c.Name)
			slices.SortStableFunc(values, func(a, b string) int { return int(number(a) - number(b)) })
			for _, v := range values {
				if id == nil || v == "" || c.kind == kindTime || split(c.Name).has(names("transaction tx txid xid")) || isNumber(v) != (id.kind == kindInt) {
					continue
				}
				if split(c.Name).has(names("next")) && isNumber(v) {
					v = fmt.Sprint(number(v) - 1)
				}
				starts = append(starts, option("Leave the table as it is. By "+n.Name+"."+c.Name+", the last sent row is "+v+".", "--read-only", "--start-after", v))
			}
		}
		if ref := n.referenceTo(p.Table); ref != "" && id != nil && len(n.positions()) == 0 {
			starts = append(starts, option("Leave the table as it is, and send the rows that "+n.Name+" does not list.", "--read-only", "--start", "beginning", "--where",
				fmt.Sprintf("NOT EXISTS (SELECT 1 FROM %s d WHERE d.%s = t.%s)", p.qualified(n.Name), p.quoted(ref), p.quoted(id.Name))))
		}
	}
	return seen, starts
}

// referenceTo returns the neighbour's column that holds ids of the table, or "".
func (n *Neighbour) referenceTo(t *Table) string {
	id := t.column(first(t.primary()))
	for _, c := range n.Columns {
		if w := split(c.Name); id != nil && c.kind == id.kind && w.has(eventWords) && w.has(names("id")) {
			return c.Name
		}
	}
	return ""
}

// readOnly keeps the progress in Postrider's tables, as the user has asked.
func (p *proposer) readOnly() {
	m, a := &p.m, p.answers
	m.Sent, m.Status, m.OnSent = adopted.Sent{As: adopted.SentCursor}, adopted.Status{}, nil
	if a.Start != "" || a.StartAfter != "" {
		m.Start = adopted.Start{From: adopted.StartFrom(a.Start), After: a.StartAfter}
	}
	if m.Start != (adopted.Start{}) {
		return
	}
	keepers := p.progressKeepers()
	if len(keepers) != 1 || !p.followCursor(keepers[0]) {
		seen, starts := p.cursorEvidence(keepers)
		p.ask("Where does relaying start? --start-after ID starts after any row.", seen, append(starts, fromNow, fromBeginning)...)
	}
}
