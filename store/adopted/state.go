package adopted

import (
	"slices"
	"strings"
)

// states renders the conditions that tell what state a row t is in, by the table's own
// columns. Values stand in the statement as constants: only then can the planner use a
// partial index such as WHERE status = 'PENDING'.
type states struct {
	d      dialect
	as     SentAs
	mark   column // the time or the flag
	status column
	values Status
}

func (s states) ref(c column) string { return "t." + s.d.Quote(c.name) }

// unmarked is whether the time or the flag of a row says that it is unsent.
func (s states) unmarked() string {
	switch c, name := s.mark, s.ref(s.mark); {
	case c.name == "":
		return "1 = 1"
	case s.as == SentTime:
		return name + " IS NULL"
	case c.kind == kindBool && c.nullable:
		return name + " IS NOT TRUE"
	case c.kind == kindBool:
		return "NOT " + name
	case c.nullable:
		return "(" + name + " IS NULL OR " + name + " = 0)"
	default:
		return name + " = 0"
	}
}

// pending is whether a row is to be sent.
func (s states) pending() string {
	values := s.values.Pending
	if s.values.TakeOver {
		values = slices.Concat(values, s.values.Processing)
	}
	if s.status.name == "" {
		return s.unmarked()
	}
	return s.unmarked() + " AND " + s.has(values...)
}

// delivered is whether a row has all marks of a sent one.
func (s states) delivered() string {
	marked := "NOT (" + s.unmarked() + ")"
	switch {
	case s.values.Sent == "":
		return marked
	case s.mark.name == "":
		return s.has(s.values.Sent)
	}
	return marked + " AND " + s.has(s.values.Sent)
}

// undelivered is the opposite of delivered, also where a column is NULL.
func (s states) undelivered() string {
	if s.values.Sent == "" {
		return s.unmarked()
	}
	return "NOT coalesce(" + s.delivered() + ", false)"
}

// ended is whether a row has the marks of a sent one or of a dead letter.
func (s states) ended() string {
	if s.values.Dead == "" {
		return s.delivered()
	}
	return "(" + s.delivered() + " OR " + s.has(s.values.Dead) + ")"
}

// processing is whether another relay has claimed a row that is not taken over.
func (s states) processing() string {
	if s.values.TakeOver || len(s.values.Processing) == 0 {
		return ""
	}
	return s.unmarked() + " AND " + s.has(s.values.Processing...)
}

// unknown is whether an unmarked row has a status that the mapping does not name.
func (s states) unknown() string {
	if s.status.name == "" {
		return ""
	}
	return s.unmarked() + " AND NOT coalesce(" + s.has(s.values.all()...) + ", false)"
}

// unreadable is whether a row's mark is neither that of a sent row nor that of an unsent one.
// Only SQLite lets a text into a flag, and a time be empty.
func (s states) unreadable() string {
	switch name := s.ref(s.mark); {
	case !s.d.DynamicTypes || s.mark.name == "":
		return ""
	case s.as == SentTime:
		return name + " = ''"
	default:
		return "typeof(" + name + ") = 'text' AND lower(" + name + ") NOT IN ('true', 't')"
	}
}

// prunable is whether a delivered row may be removed. A flag of another value than the
// relay's is a state of the team's own, such as "failed".
func (s states) prunable() string {
	switch {
	case s.as == SentFlag:
		return s.ref(s.mark) + " = " + s.d.truth(s.mark.kind)
	case s.unreadable() != "":
		return "NOT (" + s.unreadable() + ")"
	}
	return "1 = 1"
}

// all lists every value that the mapping names.
func (s Status) all() []string {
	values := slices.Concat(s.Pending, s.Processing, s.Ignore)
	for _, value := range []string{s.Sent, s.Dead} {
		if value != "" {
			values = append(values, value)
		}
	}
	return values
}

// has is whether the status is one of the values.
func (s states) has(values ...string) string {
	name := s.ref(s.status)
	if s.status.enum && s.status.domain { // which has no operators of its own
		name = "CAST(" + name + " AS " + s.status.typ + ")"
	}
	var constants, either []string
	for _, value := range values {
		if value != "" || s.status.character {
			constants = append(constants, s.constant(s.status, value))
		}
	}
	if len(constants) == 1 {
		either = append(either, name+" = "+constants[0])
	} else if len(constants) > 1 {
		either = append(either, name+" IN ("+strings.Join(constants, ", ")+")")
	}
	if slices.Contains(values, "") {
		either = append(either, name+" IS NULL")
	}
	return "(" + strings.Join(either, " OR ") + ")"
}

// constant renders a value of a column. PostgreSQL gives a quoted constant the column's type.
func (s states) constant(c column, value string) string {
	if c.character || c.enum || s.d.typedConstants && c.kind != kindInt {
		return s.d.word(value)
	}
	if number := numberOf(value); number != "" {
		return number
	}
	return s.d.word(value)
}

// numberOf returns the digits of an integer or a boolean, and "" for any other text.
func numberOf(value string) string {
	switch {
	case value == "true":
		return "1"
	case value == "false":
		return "0"
	case isInteger(value):
		return value
	}
	return ""
}
