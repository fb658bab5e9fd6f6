package adopt

import (
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/store/adopted"
)

// manyAttempts is the lowest limit of attempts that relays commonly have.
const manyAttempts = 3

// manySent is the number of sent rows from which it is evidence that none of them has a value.
const manySent = 20

// longestBackoff bounds the wait for a retry. A later time parks the row.
const longestBackoff = 7 * 24 * time.Hour

// exclusionFinder restricts the draft to the rows that are meant to be sent.
type exclusionFinder struct {
	inquiry
	flags []*Column // a row in which one of these is set is left out
}

// find leaves out the unsent rows that the old relay would not have sent either.
func (f *exclusionFinder) find() {
	for _, c := range f.pool.free(f.table.plays(roleGivenUp, roleDropped, roleFailed)) {
		if f.answers.settles(c) {
			f.flags = append(f.flags, c)
		} else if f.excludes(c) {
			f.exclude(c)
			f.flags = append(f.flags, c)
		}
	}
	f.exhausted()
	f.indexCondition()
	f.expiry()
}

// isDue reports whether a row is pending and no flag leaves it out.
func (f *exclusionFinder) isDue(r Row) bool {
	return f.draft.isPending(r) && !slices.ContainsFunc(f.flags, func(c *Column) bool { return isSet(c)(r) })
}

// excludes reports whether rows in which the column is set must not be sent. It may ask.
// A column such as dead or blocked excludes its rows, unless the status already does. One such as deleted_at
// excludes them if a partial index uses the column, or if it is set in no sent row.
func (f *exclusionFinder) excludes(c *Column) bool {
	if f.table.isTime(c) && !c.Nullable && !f.table.usesZero(c) {
		return false
	}
	affected := f.table.Sample.any(func(r Row) bool { return f.draft.isPending(r) && isSet(c)(r) })
	byStatus := f.draft.Status.Dead != "" && !affected
	if byStatus && f.table.role(c) != roleDropped {
		if f.table.isTime(c) && f.table.Sample.agree(isSet(c), func(r Row) bool { return r[f.draft.Status.Column] == f.draft.Status.Dead }) {
			put(&f.draft.OnDead, c.Name, "now")
		}
		return false
	}
	if len(f.table.predicates(c)) > 0 {
		return true
	}
	if f.table.role(c) == roleDropped {
		return f.withdraws(c, affected)
	}
	if f.table.role(c) != roleFailed {
		return true
	}
	// A failure is not final if its name says so, or if rows were sent after one.
	if !affected || f.draft.Status.Dead != "" || split(c.Name).has(names("last first")) || f.table.Sample.any(func(r Row) bool { return f.draft.wasSent(r) && isSet(c)(r) }) {
		return false
	}
	// A flag that is set only after many attempts is the old relay's last word.
	if attempts, _ := f.table.attemptColumns(f.answers.Unused); attempts != nil && f.table.isFlag(c) &&
		!f.table.Sample.any(func(r Row) bool { return isSet(c)(r) && number(r[attempts.Name]) < manyAttempts }) {
		return true
	}
	f.report.ask("Are unsent rows in which "+c.Name+" is set still to be sent?", f.table.describeAll(c),
		option("No, they were given up.", "--where", f.table.unset(c)), option("Yes, "+c.Name+" only records the last failure.", "--unused", c.Name))
	return true
}

// withdraws reports whether a column such as deleted_at withdraws the event. It may instead
// describe the entity that the event is about. affected says that it is set in unsent rows.
func (f *exclusionFinder) withdraws(c *Column, affected bool) bool {
	if f.table.Sample.any(func(r Row) bool { return f.draft.wasSent(r) && isSet(c)(r) }) {
		if affected {
			f.report.note("Rows in which %s is set are sent too, because sent rows have it. To leave them out, add %s.", c.Name, shell("--where", f.table.unset(c)))
		}
		return false
	}
	if affected && f.table.Sample.count(f.draft.wasSent) < manySent {
		f.report.ask("Are unsent rows in which "+c.Name+" is set still to be sent?", f.table.describeAll(c),
			option("No, they were withdrawn.", "--where", f.table.unset(c)), option("Yes, "+c.Name+" describes what the event is about.", "--unused", c.Name))
	}
	return true
}

// exclude leaves out the rows in which a column is set. A flag for rows that were given up
// becomes the status, so that the relay sets it for its own dead letters.
func (f *exclusionFinder) exclude(c *Column) {
	f.pool.use(c.Name)
	if f.table.isFlag(c) && f.table.role(c) != roleDropped && f.draft.Status.Column == "" && f.draft.Sent.As != adopted.SentDelete && !c.Generated {
		f.draft.setDeadFlag(f.table.sql(), c)
	} else {
		f.draft.restrict(f.table.unset(c))
	}
	f.report.note("Rows in which %s is set are not sent. To send them, add %s.", c.Name, shell("--unused", c.Name))
}

// exhausted handles rows that the old relay stopped trying without marking them.
func (f *exclusionFinder) exhausted() {
	attempts, limit := f.table.attemptColumns(f.answers.Unused)
	if attempts == nil || f.answers.settles(attempts) {
		return
	}
	count := f.table.sql().quoted(attempts.Name)
	if attempts.Nullable {
		count = "coalesce(" + count + ", 0)"
	}
	// The old relay goes on trying a row if it has sent another after as many attempts.
	var most, mostSent int64
	for _, r := range f.table.Sample.rows() {
		if f.draft.wasSent(r) {
			mostSent = max(mostSent, number(r[attempts.Name]))
		}
	}
	spent := f.table.Sample == nil && f.draft.Status.Dead == ""
	for _, r := range f.table.Sample.rows() {
		if n := number(r[attempts.Name]); f.isDue(r) {
			if n > max(most, mostSent) && !f.retriesSoon(r) {
				most = n
			}
			spent = spent || limit != nil && n > 0 && isSet(limit)(r) && n >= number(r[limit.Name])
		}
	}
	switch {
	case limit != nil && spent:
		condition := count + " < " + f.table.sql().quoted(limit.Name)
		if limit.Nullable {
			condition = "(" + f.table.sql().quoted(limit.Name) + " IS NULL OR " + condition + ")"
		}
		f.draft.restrict(condition)
		f.report.note("Rows whose %s has reached %s are not sent. To send them, add %s.", attempts.Name, limit.Name, shell("--unused", attempts.Name))
	case limit == nil && most >= manyAttempts && f.draft.Status.Dead == "" && !f.table.hasRole(roleGivenUp):
		f.report.ask(fmt.Sprintf("Has the old relay given up the unsent rows whose %s is %d?", attempts.Name, most), f.table.describeAll(attempts),
			option("Yes, leave them alone.", "--where", fmt.Sprintf("%s < %d", count, most)),
			option("No, send them.", "--unused", attempts.Name))
	}
}

// retriesSoon reports whether a row's next attempt lies ahead.
func (f *exclusionFinder) retriesSoon(r Row) bool {
	return slices.ContainsFunc(f.table.Columns, func(c Column) bool {
		w, wait := split(c.Name), time.Until(parseTime(r[c.Name]))
		return f.table.role(&c) == roleSchedule && w.has(names("next retry")) && !w.has(names("last until")) && wait > 0 && wait < longestBackoff
	})
}

// indexCondition asks if the index of the unsent rows also depends on a flag or a time that has
// no part, and the sample does not show that it makes no difference.
func (f *exclusionFinder) indexCondition() {
	for _, i := range f.table.Indexes {
		if i.Unique || !mentions(i.Where, f.draft.Sent.Column) && !mentions(i.Where, f.draft.Status.Column) {
			continue
		}
		for _, c := range f.pool.free(f.table.plays(roleNone, roleMaybeSent, roleUnsent)) {
			wantsSet := requiresSet(i.Where, c)
			outside := func(r Row) bool { return f.isDue(r) && isSet(c)(r) != wantsSet }
			if !mentions(i.Where, c.Name) || f.answers.settles(c) || !f.table.isFlag(c) && !f.table.isTime(c) || !f.table.Sample.any(outside) {
				continue
			}
			options := []Option{
				option("Yes, send only the rows in which it is not set.", "--where", f.table.unset(c)),
				option("Yes, send only the rows in which it is set.", "--where", "NOT ("+f.table.unset(c)+")"),
			}
			if wantsSet {
				slices.Reverse(options)
			}
			f.report.ask("Does "+c.Name+" keep unsent rows from being sent?", append(f.table.describeAll(c), "an index has the condition "+i.Where),
				append(options, option("No.", "--unused", c.Name))...)
		}
	}
}

// direction asks about a table that holds received messages beside those to send.
func (f *exclusionFinder) direction() {
	inbound, outbound := names("in inbound incoming inbox"), names("out outbound outgoing outbox")
	for _, c := range f.pool.free(func(c *Column) bool { return is(kindText, kindOther)(c) && !f.answers.settles(c) }) {
		values := distinct(slices.Concat(f.table.Sample.values(c.Name), f.table.declared(c)))
		among := func(w words) []string {
			return slices.DeleteFunc(slices.Clone(values), func(v string) bool { return !slices.Contains(w, plain(v)) })
		}
		if out := among(outbound); len(out) > 0 && len(among(inbound)) > 0 && !mentions(f.draft.condition(), c.Name) {
			f.report.ask("Does the table also hold messages that were received?", f.table.describeAll(c),
				option("Yes, send only the outgoing ones.", "--where", f.table.sql().among(c, out)), option("No, send all rows.", "--unused", c.Name))
		}
	}
}

// expiry asks about unsent rows whose time of expiry has passed. That time may end the event,
// or only allow a clean-up.
func (f *exclusionFinder) expiry() {
	for _, c := range f.pool.free(func(c *Column) bool { return c.kind == kindTime && !f.answers.settles(c) }) {
		w := split(c.Name).without(timeWords, fillers)
		expired := func(r Row) bool { return f.isDue(r) && isSet(c)(r) && time.Since(parseTime(r[c.Name])) > 24*time.Hour } // in any time zone
		if name := f.table.sql().quoted(c.Name); w.only(names("expires expiry expiration expire")) && f.table.Sample.any(expired) {
			f.report.ask("Are unsent rows whose "+c.Name+" has passed still to be sent?", f.table.describeAll(c),
				option("No, they have expired.", "--where", name+" IS NULL OR "+name+" > CURRENT_TIMESTAMP"), option("Yes.", "--unused", c.Name))
		}
	}
}
