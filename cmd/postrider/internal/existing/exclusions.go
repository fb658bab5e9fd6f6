package existing

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/store/adopted"
)

// manyAttempts is the lowest limit of attempts that relays commonly have.
const manyAttempts = 3

// manySent is the number of sent rows from which it is evidence that none of them has a value.
const manySent = 20

// longestBackoff bounds the wait for a retry. A later time parks the row.
const longestBackoff = 7 * 24 * time.Hour

// exclusions leaves out the unsent rows that the old relay would not have sent either.
func (p *proposer) exclusions() {
	var flagged []func(Row) bool
	for _, c := range p.free(p.plays(roleGivenUp, roleDropped, roleFailed)) {
		if p.answers.settles(c) {
			flagged = append(flagged, isSet(c))
		} else if p.excludes(c) {
			p.exclude(c)
			flagged = append(flagged, isSet(c))
		}
	}
	due := func(r Row) bool {
		return p.isPending(r) && !slices.ContainsFunc(flagged, func(test func(Row) bool) bool { return test(r) })
	}
	p.exhausted(due)
	p.indexCondition(due)
	p.expiry(due)
}

// unset is the condition that a flag or a time is not set.
func (p *proposer) unset(c *Column) string {
	name := p.quoted(c.Name)
	switch {
	case p.isYesNo(c) && c.Nullable:
		return p.among(c, []string{"N", ""})
	case p.isYesNo(c):
		return p.among(c, []string{"N"})
	case p.isFlag(c) || c.kind == kindInt && (!c.Nullable || p.usesZero(c)):
		return p.among(c, p.falseValues(c))
	case p.usesZero(c):
		return "(" + name + " IS NULL OR " + name + " < '1971-01-01')"
	}
	return name + " IS NULL"
}

func (p *proposer) falseValues(c *Column) []string {
	if c.Nullable {
		return []string{p.truth(c, false), ""}
	}
	return []string{p.truth(c, false)}
}

// excludes reports whether rows in which the column is set must not be sent. It may ask.
func (p *proposer) excludes(c *Column) bool {
	if p.isTime(c) && !c.Nullable && !p.usesZero(c) {
		return false
	}
	affected := p.Sample.any(func(r Row) bool { return p.isPending(r) && isSet(c)(r) })
	byStatus := p.m.Status.Dead != "" && !affected
	if byStatus && p.role(c) != roleDropped {
		if p.isTime(c) && p.Sample.agree(isSet(c), func(r Row) bool { return r[p.m.Status.Column] == p.m.Status.Dead }) {
			put(&p.m.OnDead, c.Name, "now")
		}
		return false
	}
	if len(p.predicates(c)) > 0 {
		return true
	}
	if p.role(c) == roleDropped {
		return p.withdraws(c, affected)
	}
	if p.role(c) != roleFailed {
		return true
	}
	// A failure is not final if its name says so, or if rows were sent after one.
	if !affected || p.m.Status.Dead != "" || split(c.Name).has(names("last first")) || p.Sample.any(func(r Row) bool { return p.wasSent(r) && isSet(c)(r) }) {
		return false
	}
	// A flag that is set only after many attempts is the old relay's last word.
	if attempts, _ := p.attemptColumns(); attempts != nil && p.isFlag(c) &&
		!p.Sample.any(func(r Row) bool { return isSet(c)(r) && number(r[attempts.Name]) < manyAttempts }) {
		return true
	}
	p.ask("Are unsent rows in which "+c.Name+" is set still to be sent?", p.seen(c),
		option("No, they were given up.", "--where", p.unset(c)), option("Yes, "+c.Name+" only records the last failure.", "--unused", c.Name))
	return true
}

// withdraws reports whether a column such as deleted_at withdraws the event. It may instead
// describe the entity that the event is about. affected says that it is set in unsent rows.
func (p *proposer) withdraws(c *Column, affected bool) bool {
	if p.Sample.any(func(r Row) bool { return p.wasSent(r) && isSet(c)(r) }) {
		if affected {
			p.note("Rows in which %s is set are sent too, because sent rows have it. To leave them out, add %s.", c.Name, shell("--where", p.unset(c)))
		}
		return false
	}
	if affected && p.Sample.count(p.wasSent) < manySent {
		p.ask("Are unsent rows in which "+c.Name+" is set still to be sent?", p.seen(c),
			option("No, they were withdrawn.", "--where", p.unset(c)), option("Yes, "+c.Name+" describes what the event is about.", "--unused", c.Name))
	}
	return true
}

// exclude leaves out the rows in which a column is set. A flag for rows that were given up
// becomes the status, so that the relay sets it for its own dead letters.
func (p *proposer) exclude(c *Column) {
	p.use(c.Name)
	if p.isFlag(c) && p.role(c) != roleDropped && p.m.Status.Column == "" && p.m.Sent.As != adopted.SentDelete && !c.Generated {
		p.deadFlag(c)
	} else {
		p.where = append(p.where, p.unset(c))
	}
	p.note("Rows in which %s is set are not sent. To send them, add %s.", c.Name, shell("--unused", c.Name))
}

func (p *proposer) deadFlag(c *Column) {
	p.m.Status = adopted.Status{Column: c.Name, Pending: p.falseValues(c), Dead: p.truth(c, true)}
}

// attemptColumns returns the count of attempts and its limit. Either may be nil.
func (p *proposer) attemptColumns() (attempts, limit *Column) {
	for i := range slices.Backward(p.Columns) {
		switch c := &p.Columns[i]; {
		case slices.Contains(p.answers.Unused, c.Name):
		case p.role(c) == roleAttempts:
			attempts = c
		case p.role(c) == roleMaxAttempts:
			limit = c
		}
	}
	return attempts, limit
}

func number(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

// exhausted handles rows that the old relay stopped trying without marking them.
func (p *proposer) exhausted(due func(Row) bool) {
	attempts, limit := p.attemptColumns()
	if attempts == nil || p.answers.settles(attempts) {
		return
	}
	count := p.quoted(attempts.Name)
	if attempts.Nullable {
		count = "coalesce(" + count + ", 0)"
	}
	// The old relay goes on trying a row if it has sent another after as many attempts.
	var most, mostSent int64
	for _, r := range p.Sample.rows() {
		if p.wasSent(r) {
			mostSent = max(mostSent, number(r[attempts.Name]))
		}
	}
	spent := p.Sample == nil && p.m.Status.Dead == ""
	for _, r := range p.Sample.rows() {
		if n := number(r[attempts.Name]); due(r) {
			if n > max(most, mostSent) && !p.retriesSoon(r) {
				most = n
			}
			spent = spent || limit != nil && n > 0 && isSet(limit)(r) && n >= number(r[limit.Name])
		}
	}
	switch {
	case limit != nil && spent:
		condition := count + " < " + p.quoted(limit.Name)
		if limit.Nullable {
			condition = "(" + p.quoted(limit.Name) + " IS NULL OR " + condition + ")"
		}
		p.where = append(p.where, condition)
		p.note("Rows whose %s has reached %s are not sent. To send them, add %s.", attempts.Name, limit.Name, shell("--unused", attempts.Name))
	case limit == nil && most >= manyAttempts && p.m.Status.Dead == "" && !p.hasRole(roleGivenUp):
		p.ask(fmt.Sprintf("Has the old relay given up the unsent rows whose %s is %d?", attempts.Name, most), p.seen(attempts),
			option("Yes, leave them alone.", "--where", fmt.Sprintf("%s < %d", count, most)),
			option("No, send them.", "--unused", attempts.Name))
	}
}

// retriesSoon reports whether a row's next attempt lies ahead.
func (p *proposer) retriesSoon(r Row) bool {
	return slices.ContainsFunc(p.Columns, func(c Column) bool {
		w, wait := split(c.Name), time.Until(parseTime(r[c.Name]))
		return p.role(&c) == roleSchedule && w.has(names("next retry")) && !w.has(names("last until")) && wait > 0 && wait < longestBackoff
	})
}

func (p *proposer) hasRole(r role) bool {
	return slices.ContainsFunc(p.Columns, func(c Column) bool { return p.role(&c) == r })
}

// indexCondition asks if the index of the unsent rows also depends on a flag or a time that has
// no part, and the sample does not show that it makes no difference.
func (p *proposer) indexCondition(due func(Row) bool) {
	for _, i := range p.Indexes {
		if i.Unique || !mentions(i.Where, p.m.Sent.Column) && !mentions(i.Where, p.m.Status.Column) {
			continue
		}
		for _, c := range p.free(p.plays(roleNone, roleMaybeSent, roleUnsent)) {
			wantsSet := requiresSet(i.Where, c)
			outside := func(r Row) bool { return due(r) && isSet(c)(r) != wantsSet }
			if !mentions(i.Where, c.Name) || p.answers.settles(c) || !p.isFlag(c) && !p.isTime(c) || !p.Sample.any(outside) {
				continue
			}
			options := []Option{
				option("Yes, send only the rows in which it is not set.", "--where", p.unset(c)),
				option("Yes, send only the rows in which it is set.", "--where", "NOT ("+p.unset(c)+")"),
			}
			if wantsSet {
				slices.Reverse(options)
			}
			p.ask("Does "+c.Name+" keep unsent rows from being sent?", append(p.seen(c), "an index has the condition "+i.Where),
				append(options, option("No.", "--unused", c.Name))...)
		}
	}
}

// direction asks about a table that holds received messages beside those to send.
func (p *proposer) direction() {
	inbound, outbound := names("in inbound incoming inbox"), names("out outbound outgoing outbox")
	for _, c := range p.free(func(c *Column) bool { return is(kindText, kindOther)(c) && !p.answers.settles(c) }) {
		values := distinct(slices.Concat(p.Sample.values(c.Name), p.declared(c)))
		among := func(w words) []string {
			return slices.DeleteFunc(slices.Clone(values), func(v string) bool { return !slices.Contains(w, plain(v)) })
		}
		if out := among(outbound); len(out) > 0 && len(among(inbound)) > 0 && !mentions(p.condition(), c.Name) {
			p.ask("Does the table also hold messages that were received?", p.seen(c),
				option("Yes, send only the outgoing ones.", "--where", p.among(c, out)), option("No, send all rows.", "--unused", c.Name))
		}
	}
}

// expiry asks about unsent rows whose time of expiry has passed. That time may end the event,
// or only allow a clean-up.
func (p *proposer) expiry(due func(Row) bool) {
	for _, c := range p.free(func(c *Column) bool { return c.kind == kindTime && !p.answers.settles(c) }) {
		w := split(c.Name).without(timeWords, fillers)
		expired := func(r Row) bool { return due(r) && isSet(c)(r) && time.Since(parseTime(r[c.Name])) > 24*time.Hour } // in any time zone
		if name := p.quoted(c.Name); w.only(names("expires expiry expiration expire")) && p.Sample.any(expired) {
			p.ask("Are unsent rows whose "+c.Name+" has passed still to be sent?", p.seen(c),
				option("No, they have expired.", "--where", name+" IS NULL OR "+name+" > CURRENT_TIMESTAMP"), option("Yes.", "--unused", c.Name))
		}
	}
}
