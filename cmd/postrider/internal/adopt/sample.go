package adopt

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Sample is a bounded part of a table's rows. A nil Sample has no rows.
type Sample struct {
	// Rows are the oldest and the newest rows, oldest first, followed by rows with rare statuses.
	Rows []Row
	// Ordered is how many of the rows are in the order in which they were written.
	Ordered int
	// Overtaken says that Watermill has acknowledged an offset above that of an unread message.
	Overtaken bool
	// LargeObjects are the text columns whose sampled values are all numbers of large objects.
	LargeObjects []string
}

// Row has a sampled row's values by column. NULL has no entry. A value that was not read is
// hidden, and a column of headers has only the names, one on each line.
type Row map[string]string

const hidden = "?"

func (s *Sample) rows() []Row {
	if s == nil {
		return nil
	}
	return s.Rows
}

func (s *Sample) any(test func(Row) bool) bool { return slices.ContainsFunc(s.rows(), test) }

func (s *Sample) count(test func(Row) bool) (n int) {
	for _, r := range s.rows() {
		if test(r) {
			n++
		}
	}
	return n
}

// values returns a column's values in the order in which they first occur. NULL is "".
func (s *Sample) values(column string) (values []string) {
	for _, r := range s.rows() {
		values = append(values, r[column])
	}
	return distinct(values)
}

// ends returns the oldest and the newest row, or nil if the order is unknown.
func (s *Sample) ends() (oldest, newest Row) {
	if s == nil || s.Ordered == 0 {
		return nil, nil
	}
	return s.Rows[0], s.Rows[s.Ordered-1]
}

// progresses reports whether the test divides the rows as a sent mark would: it holds for the
// oldest row and not for the newest, and changes seldom in between.
func (s *Sample) progresses(test func(Row) bool) bool {
	oldest, newest := s.ends()
	if oldest == nil || !test(oldest) || test(newest) {
		return false
	}
	changes := 0
	for i := 1; i < s.Ordered; i++ {
		if test(s.Rows[i]) != test(s.Rows[i-1]) {
			changes++
		}
	}
	return changes <= 1+s.Ordered/10
}

// agree reports whether two tests have the same result for every row, and hold for some row.
func (s *Sample) agree(a, b func(Row) bool) bool {
	return s.any(a) && !s.any(func(r Row) bool { return a(r) != b(r) })
}

// onlyInNewerRows reports whether a column is set in some rows, but in none of the older half.
// A relay begins with the oldest rows, so that speaks against a sent mark.
func (s *Sample) onlyInNewerRows(c *Column) bool {
	const enough = 10
	return s.any(isSet(c)) && s.Ordered >= enough && !slices.ContainsFunc(s.Rows[:s.Ordered/2], isSet(c))
}

// hasFewValues reports whether the sample shows a column's values, and they could be states.
func (s *Sample) hasFewValues(c *Column) bool {
	values := s.values(c.Name)
	return !slices.Contains(values, hidden) && len(values) <= 5
}

// changesWithAge reports whether the older rows differ from the newer ones in a column.
func (s *Sample) changesWithAge(c *Column) bool {
	oldest, _ := s.ends()
	return s.progresses(isSet(c)) || s.progresses(func(r Row) bool { return !isSet(c)(r) }) ||
		s.hasFewValues(c) && len(s.rows()) > 5 && s.progresses(func(r Row) bool { return r[c.Name] == oldest[c.Name] })
}

// isBacklog reports whether the unsent rows lie where a relay leaves them: at the new end of the
// table and not at the old end. It looks at several rows of each end, because one may have failed.
func (s *Sample) isBacklog(unsent func(Row) bool) bool {
	if s == nil {
		return false
	}
	n := min(5, s.Ordered/2)
	oldest, newest := &Sample{Rows: s.Rows[:n]}, &Sample{Rows: s.Rows[s.Ordered-n : s.Ordered]}
	return newest.count(unsent) > oldest.count(unsent) && 2*oldest.count(unsent) < n
}

// isSet returns the test that a column is neither NULL nor false nor a zero time.
func isSet(c *Column) func(Row) bool {
	return func(r Row) bool { return isSetValue(r[c.Name]) }
}

func isSetValue(v string) bool {
	return !isZeroTime(v) && !slices.Contains([]string{"false", "f", "n", "no"}, strings.ToLower(v))
}

func isUnset(c *Column) func(Row) bool { return func(r Row) bool { return !isSet(c)(r) } }

func hasValue(c *Column, value string) func(Row) bool {
	return func(r Row) bool { return r[c.Name] == value }
}

func number(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

// isZeroTime reports whether a value is one that programs write in place of NULL.
func isZeroTime(value string) bool {
	return value == "" || value == "0" || value == "-1" || slices.ContainsFunc(
		[]string{"0000-", "0001-", "1000-01-01", "1753-01-01", "1900-01-01", "1969-12-31", "1970-01-01", "-infinity", "epoch"},
		func(prefix string) bool { return strings.HasPrefix(value, prefix) })
}

// parseDay reads a time to the day, or returns the zero time.
func parseDay(value string) time.Time {
	if n, err := strconv.ParseInt(value, 10, 64); err == nil && n > 1e8 {
		for n >= 1e11 { // milliseconds or finer
			n /= 1000
		}
		return time.Unix(n, 0)
	}
	day, _ := time.Parse(time.DateOnly, value[:min(len(value), len(time.DateOnly))])
	return day
}

// parseTime reads a time to the second, or returns the zero time. A time without a zone is UTC.
func parseTime(value string) time.Time {
	for _, zone := range []string{"", "Z07", "Z07:00"} {
		if at, err := time.Parse(time.DateTime+zone, strings.Replace(value, "T", " ", 1)); err == nil {
			return at
		}
	}
	return parseDay(value)
}

// shownValues bounds the values that a description lists.
const shownValues = 12

// describe says what the catalog and the sample show of a column.
func (t *Table) describe(c *Column) string {
	text := c.Name + " (" + strings.TrimSpace(c.Type)
	if value, ok := c.constantDefault(); ok {
		text += ", default " + formatValue(value)
	}
	if declared := t.declared(c); len(declared) > 0 {
		text += ", allows " + strings.Join(declared, ", ")
	}
	text += ")"
	rows, values := len(t.Sample.rows()), t.Sample.values(c.Name)
	switch {
	case t.Sample == nil:
		return text + ": no rows were read"
	case rows == 0:
		return text + ": the table is empty"
	case t.isTime(c) || len(values) > shownValues || slices.Contains(values, hidden):
		text += fmt.Sprintf(": set in %d of %d sampled rows", t.Sample.count(isSet(c)), rows)
		if t.Sample.progresses(isSet(c)) {
			text += ", namely the older ones"
		}
		return text
	}
	for i, v := range values {
		values[i] = fmt.Sprintf("%s in %d", formatValue(v), t.Sample.count(func(r Row) bool { return r[c.Name] == v }))
	}
	text += fmt.Sprintf(": %s of %d sampled rows", strings.Join(values, ", "), rows)
	if oldest, newest := t.Sample.ends(); oldest[c.Name] != newest[c.Name] {
		text += fmt.Sprintf("; the oldest row has %s, the newest %s", formatValue(oldest[c.Name]), formatValue(newest[c.Name]))
	}
	return text
}

// describeAll describes the columns that are not nil.
func (t *Table) describeAll(columns ...*Column) (lines []string) {
	for _, c := range columns {
		if c != nil {
			lines = append(lines, t.describe(c))
		}
	}
	return lines
}
