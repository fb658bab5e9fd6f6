package adopt

import (
	"cmp"
	"slices"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

const whichMark = "How does a row show that its event was sent?"

// markFinder maps the sent mark: the time or flag that is set once an event was sent.
type markFinder struct{ inquiry }

// find returns the time or the flag that is set when an event was sent, and maps it.
func (f *markFinder) find() *Column {
	if c := f.table.column(f.answers.SentColumn); c != nil {
		f.mapMark(c)
		return c
	}
	free := func(test func(*Column) bool) []*Column {
		return f.pool.free(func(c *Column) bool { return !c.Generated && test(c) })
	}
	times := free(func(c *Column) bool {
		return f.table.role(c) == roleSent && f.table.isTime(c) && (f.nullUntilSent(c) || f.zeroUntilSent(c))
	})
	flags := free(func(c *Column) bool { return f.table.role(c) == roleSent && f.table.isFlag(c) && f.falseUntilSent(c) })
	if len(times)+len(flags) == 0 && f.answers.StatusColumn == "" && !f.answers.Delete {
		times = free(f.provenTime)
	}
	at, flag := f.oneOf(times), f.oneOf(flags)
	if len(times) > 0 && at == nil || len(flags) > 0 && flag == nil {
		f.askForMark(slices.Concat(flags, times))
		return nil
	}
	if at != nil && flag != nil {
		return f.flagAndTime(flag, at)
	}
	mark := cmp.Or(at, flag)
	if mark == nil {
		return nil
	}
	if f.table.Sample.onlyInNewerRows(mark) && !f.table.hasRole(roleStatus) && !f.answers.Delete && f.answers.StatusColumn == "" {
		f.report.askProgress(whichMark, append(f.table.describeAll(mark), "the older half of the rows lacks it, so it may be a claim or have been added later"),
			append(f.readings(mark), option(mark.Name+" is a claim, and sent rows are DELETED.", "--delete"))...)
		return nil
	}
	f.mapMark(mark)
	return mark
}

func (f *markFinder) mapMark(c *Column) {
	f.pool.use(c.Name)
	f.draft.Sent = adopted.Sent{Column: c.Name, As: adopted.SentTime}
	switch {
	case f.zeroUntilSent(c):
		f.draft.Sent.As = adopted.SentEpoch
	case c.kind == kindBool || c.kind == kindInt && !(f.table.isTime(c) && f.nullUntilSent(c)):
		f.draft.Sent.As = adopted.SentFlag
	}
}

// zeroUntilSent reports whether an integer holds a time, and 0 in place of NULL.
func (f *markFinder) zeroUntilSent(c *Column) bool {
	value, _ := c.constantDefault()
	return c.kind == kindInt && f.table.isTime(c) && (value == "0" || f.table.Sample.any(func(r Row) bool { return r[c.Name] == "0" }))
}

// nullUntilSent reports whether IS NULL finds the rows in which a time is not set.
func (f *markFinder) nullUntilSent(c *Column) bool {
	if !c.Nullable { // MySQL finds the zero date by IS NULL in such a column
		return f.table.Dialect == outbox.MySQL && strings.HasPrefix(c.Type, "date") &&
			(strings.Contains(c.Default, "0000-") || f.table.Sample.any(func(r Row) bool { return strings.HasPrefix(r[c.Name], "0000-") }))
	}
	noDefault := c.Default == "" || strings.HasPrefix(strings.ToUpper(c.Default), "NULL")
	return noDefault && !f.table.usesZero(c)
}

// falseUntilSent reports whether a flag starts as false and holds only booleans.
func (f *markFinder) falseUntilSent(c *Column) bool {
	value, _ := c.constantDefault()
	return !slices.ContainsFunc(slices.Concat(f.table.Sample.values(c.Name), f.table.declared(c)), func(v string) bool {
		return !slices.Contains([]string{"", f.table.sql().truth(c, false), f.table.sql().truth(c, true)}, v)
	}) && !isSetValue(value)
}

// provenTime reports whether a time whose name does not say enough is the mark. It needs two of
// three signs: a related name, a partial index of its NULLs, and values in the older rows only.
func (f *markFinder) provenTime(c *Column) bool {
	role := f.table.role(c)
	if role != roleMaybeSent && role != roleNone || !f.table.isTime(c) || !f.nullUntilSent(c) {
		return false
	}
	signs := 0
	for _, sign := range []bool{role == roleMaybeSent, slices.Contains(f.table.indexed(c), ""), f.table.Sample.progresses(isSet(c))} {
		if sign {
			signs++
		}
	}
	return signs >= 2
}

// oneOf picks the mark among columns of one kind, or returns nil if the evidence does not.
func (f *markFinder) oneOf(columns []*Column) *Column {
	if len(columns) == 1 {
		return columns[0]
	}
	// covers reports whether a column is set wherever one of the others is.
	covers := func(c *Column) bool {
		return !slices.ContainsFunc(columns, func(other *Column) bool {
			return f.table.Sample.any(func(r Row) bool { return isSet(other)(r) && !isSet(c)(r) })
		})
	}
	for _, test := range []func(*Column) bool{
		func(c *Column) bool { return len(f.table.predicates(c)) > 0 },
		func(c *Column) bool { return split(c.Name).has(names("sent published relayed")) && covers(c) },
		func(c *Column) bool { return f.table.searched(c) && covers(c) },
	} {
		if found := slices.DeleteFunc(slices.Clone(columns), func(c *Column) bool { return !test(c) }); len(found) == 1 {
			return found[0]
		}
	}
	if len(columns) > 0 && !slices.ContainsFunc(columns, func(c *Column) bool { return !f.table.Sample.agree(isSet(c), isSet(columns[0])) }) {
		return columns[0]
	}
	return nil
}

// flagAndTime writes both marks and decides by the one that the old relay decided by. So a flag
// such as is_sent and a time such as ProcessedOnUtc that are set in the same rows are both kept up to date.
func (f *markFinder) flagAndTime(flag, at *Column) *Column {
	timeOnly := f.table.Sample.any(func(r Row) bool { return isSet(at)(r) && !isSet(flag)(r) })
	flagOnly := f.table.Sample.any(func(r Row) bool { return isSet(flag)(r) && !isSet(at)(r) })
	sameWord := slices.Equal(split(flag.Name).without(fillers), split(at.Name).without(fillers, timeWords))
	switch {
	case timeOnly && !flagOnly && !sameWord && !f.table.searched(flag): // the flag is a later step, such as a consumer's
		f.mapMark(at)
		return at
	case timeOnly:
		f.askForMark([]*Column{flag, at})
		return nil
	case !flagOnly && f.table.searched(at) && !f.table.searched(flag):
		f.mapMark(at)
		f.pool.use(flag.Name)
		put(&f.draft.OnSent, flag.Name, "="+f.table.sql().truth(flag, true))
		return at
	}
	f.mapMark(flag)
	f.pool.use(at.Name)
	f.draft.SentAt = at.Name
	return flag
}

func (f *markFinder) askForMark(columns []*Column) {
	var options []Option
	for _, c := range columns {
		options = append(options, f.readings(c)...)
	}
	f.report.askProgress(whichMark, f.table.describeAll(columns...), options...)
}

// readings are the ways in which a column could hold the progress, the likeliest first.
func (f *markFinder) readings(c *Column) []Option {
	oldest, newest := f.table.Sample.ends()
	initial, hasDefault := c.constantDefault()
	setLater, clearedLater := f.table.Sample.isBacklog(isUnset(c)), f.table.Sample.isBacklog(isSet(c))
	switch {
	case f.zeroUntilSent(c):
		return []Option{option(c.Name+" is 0 until the event is sent.", "--sent-column", c.Name).withBacklog(setLater)}
	case isDocument(c) && len(f.table.Sample.rows()) > 0 && f.table.Sample.count(isSet(c)) == len(f.table.Sample.rows()):
		return nil
	case f.table.isTime(c) && f.table.usesZero(c):
		return []Option{option(c.Name+" has a zero time until the event is sent. The relay cannot replace that, so it sends those rows and keeps its own progress.",
			"--read-only", "--start", "beginning", "--where", f.table.sql().quoted(c.Name)+" < '1971-01-01'").withBacklog(setLater)}
	case f.table.role(c) == roleSchedule && c.Nullable, !f.table.isTime(c) && !f.table.isFlag(c) && c.Nullable && !hasDefault && !f.table.Sample.hasFewValues(c):
		condition, meaning, backlog := " IS NULL", " is NULL until the event is sent.", setLater
		if f.table.role(c) == roleSchedule {
			condition, meaning, backlog = " IS NOT NULL", " is cleared when the event is sent.", clearedLater
		}
		return []Option{option(c.Name+meaning+" The relay sends the unsent rows and keeps its own progress.",
			"--read-only", "--start", "beginning", "--where", f.table.sql().quoted(c.Name)+condition).withBacklog(backlog)}
	case f.table.isTime(c) && c.Nullable:
		return []Option{option(c.Name+" is NULL until the event is sent.", "--sent-column", c.Name).withBacklog(setLater)}
	case f.table.isTime(c):
		return nil
	case f.table.isFlag(c) && !f.table.Sample.any(func(r Row) bool {
		v := r[c.Name]
		return v != "" && v != f.table.sql().truth(c, true) && v != f.table.sql().truth(c, false)
	}):
		options := []Option{
			option(c.Name+" becomes true when the event is sent.", "--sent-column", c.Name).withBacklog(setLater),
			option(c.Name+" is true until the event is sent.", "--status-column", c.Name, "--pending", f.table.sql().truth(c, true), "--sent-value", f.table.sql().truth(c, false)).withBacklog(clearedLater),
		}
		if isSetValue(initial) {
			slices.Reverse(options)
		}
		if values := f.table.Sample.values(c.Name); !hasDefault && len(values) == 3 { // NULL, true and false
			options = slices.Insert(options, 0, option(c.Name+" is NULL at first, true once the event is sent, and false if it was given up.",
				"--status-column", c.Name, "--pending", null, "--sent-value", f.table.sql().truth(c, true), "--dead-value", f.table.sql().truth(c, false)).withBacklog(setLater))
		}
		return options
	}
	// Without a default, a new row is NULL if the column gets its values later.
	if filledLater := oldest[c.Name] != "" && slices.Contains(f.table.Sample.values(c.Name), ""); !hasDefault && !filledLater {
		initial = newest[c.Name]
	}
	var options []Option
	for _, v := range distinct(slices.Concat(f.table.Sample.values(c.Name), f.table.declared(c))) {
		if v != initial && v != "" && v != hidden && len(options) < maxOptions {
			options = append(options, option(c.Name+" changes from "+formatValue(initial)+" to "+v+" when the event is sent.",
				"--status-column", c.Name, "--pending", formatValue(initial), "--sent-value", v).withBacklog(f.table.Sample.isBacklog(hasValue(c, initial))))
		}
	}
	if options == nil {
		return []Option{option(c.Name+" is a status.", "--status-column", c.Name)}
	}
	return options
}

// maxOptions bounds the options that one column contributes to a question.
const maxOptions = 4
