package adopt

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

// progressFinder chooses between a mark, a status, a cursor and deletion.
type progressFinder struct {
	inquiry
	marks      *markFinder
	statuses   *statusReader
	cursor     *cursorFinder
	exclusions *exclusionFinder
	updates    *updateFinder
}

// find decides how the table shows that an event was sent. A wrong result here sends the
// past again or loses events, so each rule either has evidence or asks.
func (f *progressFinder) find() error {
	a, asked := f.answers, len(f.report.questions)
	if a.readOnly() {
		f.cursor.readOnly()
		return nil
	}
	if f.draft.Sent.As != "" { // by a preset
		return nil
	}
	mark := f.marks.find()
	if len(f.report.questions) > asked {
		return nil
	}
	status := f.statuses.findColumn(mark)
	switch {
	case len(f.report.questions) > asked:
	case status != nil:
		f.statuses.read(status, mark)
	case a.hasValues():
		return relay.Hint(errors.New("statuses are given, but no status column was found"), "name it with --status-column")
	case mark == nil && !a.Delete:
		f.unmarked()
	}
	if len(f.report.questions) > asked || f.draft.Sent.As == adopted.SentCursor {
		return nil
	}
	if a.Delete {
		f.deleteUnmarked(mark)
	}
	f.neverMarked()
	f.exclusions.find()
	f.updates.furtherMarks()
	return nil
}

// deleteUnmarked deletes the rows that the relay sends. Rows that have a sent mark stay.
func (f *progressFinder) deleteUnmarked(mark *Column) {
	if mark != nil && !f.answers.settles(mark) {
		f.draft.restrict(f.table.unset(mark))
	}
	f.draft.Sent, f.draft.SentAt, f.draft.OnSent = adopted.Sent{As: adopted.SentDelete}, "", nil
}

// historySpan is the range of ages from which rows look like a history and not like a backlog.
const historySpan = 7 * 24 * time.Hour

// unmarked handles a table without a recognised mark. Nothing in such a table tells a backlog
// from a history, so it asks unless a neighbour holds the cursor.
func (f *progressFinder) unmarked() {
	suspects, keepers := f.pool.free(f.couldHoldProgress), f.table.progressKeepers()
	if key := f.table.column(f.draft.Key); key != nil && f.answers.Key == "" && f.table.Sample.progresses(isSet(key)) && key.Nullable {
		suspects = append(suspects, key) // such as the id that the broker gave the message
	}
	if len(suspects) == 0 && len(keepers) == 1 && f.cursor.follow(keepers[0]) {
		return
	}
	var options []Option
	for _, c := range suspects {
		options = append(options, f.marks.readings(c)...)
	}
	conditions, indexed := f.indexEvidence()
	cursors, starts := f.cursor.evidence(keepers)
	seen := []string{"no column is clearly a sent mark; --sent-column or --status-column names one"}
	f.report.askProgress(whichMark, slices.Concat(seen, f.table.describeAll(suspects...), conditions, cursors),
		slices.Concat(options, indexed, starts, []Option{fromBeginning, deleteSent})...)
}

func (f *progressFinder) couldHoldProgress(c *Column) bool {
	w, role := split(c.Name), f.table.role(c)
	switch {
	case slices.Contains(f.draft.IDOf, c.Name) || c.Generated || c.Serial || slices.Contains(headerTexts, plain(c.Name)) || isHeaders(c):
		return false
	case slices.Contains(payloads, plain(c.Name)) || w.has(payloadWords):
		return c.Nullable && f.table.Sample.progresses(func(r Row) bool { return !isSet(c)(r) }) // emptied once it was sent
	case role == roleSchedule:
		return c.Nullable && w.has(attemptWords) && (len(f.table.predicates(c)) > 0 || f.table.Sample.changesWithAge(c))
	case role == roleClaim, role == roleAttempts, role == roleUpdated:
		return f.table.Sample.progresses(isSet(c)) || role != roleUpdated && 2*f.table.Sample.count(isSet(c)) > len(f.table.Sample.rows())
	case role == roleDropped: // a soft delete can be the mark
		return f.table.Sample.any(isSet(c)) || f.table.Sample == nil
	case role == roleGivenUp, role == roleFailed, role == roleError, role == roleMaxAttempts, role == roleCreated:
		return false
	case f.table.isTime(c):
		return c.Nullable || f.table.usesZero(c) || role != roleNone && c.kind == kindInt && len(f.table.Sample.rows()) == 0
	case role != roleNone, c.kind == kindBool, w.has(statusWords, sentWords, sendWords, unsentWords), len(f.table.predicates(c)) > 0, len(f.table.declared(c)) > 0:
		return true
	}
	initial, hasDefault := c.constantDefault()
	if slices.ContainsFunc(slices.Concat(f.table.Sample.values(c.Name), f.table.declared(c), []string{initial}), func(v string) bool {
		return slices.Contains([]state{statePending, stateSent}, f.table.stateByName(c, v)) && !slices.Contains(names("created new"), plain(v))
	}) {
		return true
	}
	if w.has(names("version priority partition shard revision")) {
		return false
	}
	small := c.kind == kindInt && f.table.isFlag(c) && (hasDefault || len(f.table.Sample.rows()) > 2 || strings.Contains(c.Type, "tinyint") || strings.Contains(c.Type, "smallint")) || c.kind == kindText && c.length() == 1
	oldest, _ := f.table.Sample.ends()
	leftDefault := hasDefault && oldest != nil && oldest[c.Name] != initial && f.table.Sample.hasFewValues(c)
	return small || leftDefault || f.table.Sample.changesWithAge(c)
}

// neverMarked asks before it sends a long history in which no row has the mark. A reader of the
// transaction log leaves such a table.
func (f *progressFinder) neverMarked() {
	oldest, newest := f.table.Sample.ends()
	from, to := parseDay(oldest[f.draft.CreatedAt]), parseDay(newest[f.draft.CreatedAt])
	long := len(f.table.Sample.rows()) >= 2*sampleRows || !from.IsZero() && to.Sub(from) > historySpan
	if !long || len(f.report.questions) > 0 || f.answers.writes() || f.table.Sample.any(f.draft.wasSent) || !f.table.Sample.any(f.draft.isPending) {
		return
	}
	flag, name := "--sent-column", f.draft.Sent.Column
	if name == "" {
		flag, name = "--status-column", f.draft.Status.Column
	}
	f.report.askProgress("Were these rows sent? They look like a history, but none is marked as sent.", f.table.describeAll(f.table.column(name)),
		option("No row was sent. Send each and mark it in "+name+".", flag, name))
}

// indexEvidence describes the partial indexes, which may hold the unsent rows, and offers their
// conditions as answers.
func (f *progressFinder) indexEvidence() (seen []string, options []Option) {
	for _, i := range f.table.Indexes {
		if !slices.ContainsFunc(f.table.Columns, func(c Column) bool { return mentions(i.Where, c.Name) && !f.answers.settles(&c) }) {
			continue
		}
		seen = append(seen, "an index has the condition "+i.Where)
		if !i.Unique {
			options = append(options, option("The index holds the unsent rows. The relay sends them and keeps its own progress.",
				"--read-only", "--start", "beginning", "--where", i.Where).withBacklog(true))
		}
	}
	return seen, options
}
