package adopt

import (
	"slices"

	"github.com/postrider/postrider/store/adopted"
)

// updateFinder maps the further columns that the relay writes beside the mark or the status.
type updateFinder struct{ inquiry }

// furtherMarks writes the other columns that the sample shows to be set exactly in sent rows.
func (f *updateFinder) furtherMarks() {
	if f.draft.Sent.As == adopted.SentDelete {
		return
	}
	for _, c := range f.pool.free(func(c *Column) bool {
		return f.table.isYesNo(c) && !c.Generated && split(c.Name).has(sentWords, sendWords)
	}) {
		if f.table.Sample.agree(isSet(c), f.draft.wasSent) {
			f.pool.use(c.Name)
			put(&f.draft.OnSent, c.Name, "=Y")
		}
	}
	for _, c := range f.pool.free(f.table.plays(roleSent, roleMaybeSent, roleUnsent)) {
		marked, value := isSet(c), "="+f.table.sql().truth(c, true)
		switch {
		case f.table.role(c) == roleUnsent:
			marked, value = func(r Row) bool { return !isSet(c)(r) }, "="+f.table.sql().truth(c, false)
		case f.table.isTime(c):
			value = "now"
		case !f.table.isFlag(c):
			continue
		}
		// The name of an inverted flag suffices while no row contradicts it.
		uncontested := f.table.role(c) == roleUnsent && !f.table.Sample.any(func(r Row) bool { return marked(r) != f.draft.wasSent(r) })
		if c.Generated || !uncontested && !f.table.Sample.agree(marked, f.draft.wasSent) {
			continue
		}
		f.pool.use(c.Name)
		if value == "now" && f.draft.SentAt == "" && c.Nullable {
			f.draft.SentAt = c.Name
		} else {
			put(&f.draft.OnSent, c.Name, value)
		}
	}
}

// bookkeeping maps the columns that the old relay kept up to date beside its mark.
func (f *updateFinder) bookkeeping() {
	m := f.draft
	if m.Sent.As == adopted.SentCursor {
		return
	}
	// A row would vanish from the relay's view if the relay wrote a column of the condition.
	writable := func(c *Column) bool { return !c.Generated && !mentions(f.draft.condition(), c.Name) }
	fill(&m.Attempts, f.pool.byName(attemptCounts, func(c *Column) bool { return c.kind == kindInt && writable(c) }))
	fill(&m.LastError, f.pool.byTest(func(c *Column) bool {
		return f.table.role(c) == roleError && c.kind == kindText && c.Nullable && writable(c) && (c.length() == 0 || c.length() >= 200) &&
			split(c.Name).without(fillers).only(errorWords, sendWords, names("last text reason details detail description"))
	}))
	if m.Sent.As == adopted.SentDelete {
		return
	}
	fill(&m.UpdatedAt, f.pool.byTest(func(c *Column) bool {
		return f.table.role(c) == roleUpdated && writable(c) && f.table.hasPayloadColumn()
	}))
	for _, c := range f.pool.free(func(c *Column) bool { return c.Nullable && writable(c) && !f.table.isFlag(c) }) {
		w := split(c.Name).without(timeWords)
		lock := w.has(lockWords) && w.only(lockWords, names("by until token owner id expires expiry"))
		if lock && !f.table.Sample.any(func(r Row) bool { return f.draft.wasSent(r) && isSet(c)(r) }) {
			put(&m.OnSent, c.Name, "")
		}
	}
}

// checkConstraints asks if a CHECK demands a value in sent rows that the relay does not write. The
// relay would send such a row and then fail to mark it.
func (f *updateFinder) checkConstraints() {
	m := f.draft
	if len(f.report.questions) > 0 || m.Sent.As == adopted.SentDelete || m.Sent.As == adopted.SentCursor {
		return
	}
	for _, c := range f.pool.free(func(c *Column) bool { return c.Nullable && !c.Generated && m.OnSent[c.Name] == "" }) {
		clauses := checkClauses(f.table.Checks)
		i := slices.IndexFunc(clauses, func(clause string) bool { return f.demands(clause, c) })
		if i < 0 {
			continue
		}
		f.report.ask("How can a row be marked as sent? A constraint demands "+c.Name+" in sent rows, and the relay does not write it.",
			append(f.table.describeAll(c), "a constraint is "+clauses[i]),
			option("Leave the table as it is, and send the unsent rows. Give these flags in place of any that name a mark or a status.",
				"--read-only", "--start", "beginning", "--where", f.draft.unsentCondition(f.table)),
			option("Mark the rows. Before the relay starts, you change the constraint or add "+c.Name+" to on_sent.", "--unused", c.Name))
		return
	}
}

// demands reports whether a constraint requires a column in sent rows that unsent rows lack.
func (f *updateFinder) demands(clause string, c *Column) bool {
	m := f.draft
	statuses := slices.Concat(compared(clause, m.Status.Column))
	bySent := m.Status.Sent != "" && slices.Contains(statuses, m.Status.Sent)
	equal, unequal := compared(clause, c.Name)
	if !bySent && !mentions(clause, m.Sent.Column) || !slices.Contains(slices.Concat(equal, unequal), "") {
		return false
	}
	null := func(r Row) bool { _, ok := r[c.Name]; return !ok }
	if f.table.Sample.any(f.draft.isPending) && !f.table.Sample.any(func(r Row) bool { return f.draft.isPending(r) && null(r) }) {
		return false
	}
	if f.table.Sample.any(f.draft.wasSent) {
		return !f.table.Sample.any(func(r Row) bool { return f.draft.wasSent(r) && null(r) })
	}
	return bySent && len(distinct(statuses)) == 1 && slices.Contains(unequal, "")
}
