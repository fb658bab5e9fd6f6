package query

import (
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
)

// States renders the conditions that tell what state a row t is in, by the table's own
// columns. Values stand in the statement as constants: only then can the planner use a
// partial index such as WHERE status = 'PENDING'.
type States struct {
	d      dialect.Dialect
	as     mapping.SentAs
	Mark   dialect.Column // the time or the flag
	Status dialect.Column
	Values mapping.Status
}

func (s States) ref(c dialect.Column) string { return "t." + s.d.Quote(c.Name) }

// unmarked returns the condition that the time or the flag of a row says that it is unsent.
func (s States) unmarked() string {
	switch c, name := s.Mark, s.ref(s.Mark); {
	case c.Name == "":
		return "1 = 1"
	case s.as == mapping.SentTime:
		return name + " IS NULL"
	case c.Kind == dialect.KindBool && c.Nullable:
		return name + " IS NOT TRUE"
	case c.Kind == dialect.KindBool:
		return "NOT " + name
	case c.Nullable:
		return "(" + name + " IS NULL OR " + name + " = 0)"
	default:
		return name + " = 0"
	}
}

// Pending returns the condition that a row is to be sent.
func (s States) Pending() string {
	values := s.Values.Pending
	if s.Values.TakeOver {
		values = slices.Concat(values, s.Values.Processing)
	}
	if s.Status.Name == "" {
		return s.unmarked()
	}
	return s.unmarked() + " AND " + s.Has(values...)
}

// Delivered returns the condition that a row has all marks of a sent one.
func (s States) Delivered() string {
	marked := "NOT (" + s.unmarked() + ")"
	switch {
	case s.Values.Sent == "":
		return marked
	case s.Mark.Name == "":
		return s.Has(s.Values.Sent)
	}
	return marked + " AND " + s.Has(s.Values.Sent)
}

// Undelivered returns the opposite of delivered, also where a column is NULL.
func (s States) Undelivered() string {
	if s.Values.Sent == "" {
		return s.unmarked()
	}
	return "NOT coalesce(" + s.Delivered() + ", false)"
}

// Ended returns the condition that a row has the marks of a sent one or of a dead letter.
func (s States) Ended() string {
	if s.Values.Dead == "" {
		return s.Delivered()
	}
	return "(" + s.Delivered() + " OR " + s.Has(s.Values.Dead) + ")"
}

// Open returns the condition that a row is pending, or in any other state than those that the
// relay writes when an event ends. Where the table has no other states, it equals [States.Pending].
func (s States) Open() string {
	if s.Status.Name == "" && (s.as != mapping.SentFlag || s.Mark.Kind == dialect.KindBool) {
		return s.Pending()
	}
	ended := s.Delivered() + " AND " + s.Prunable()
	if s.Values.Dead != "" {
		ended += " OR " + s.Has(s.Values.Dead)
	}
	return "NOT coalesce(" + ended + ", false)"
}

// Processing returns the condition that another relay has claimed a row that is not taken over.
func (s States) Processing() string {
	if s.Values.TakeOver || len(s.Values.Processing) == 0 {
		return ""
	}
	return s.unmarked() + " AND " + s.Has(s.Values.Processing...)
}

// Unknown returns the condition that an unmarked row has a status that the mapping does not name.
func (s States) Unknown() string {
	if s.Status.Name == "" {
		return ""
	}
	return s.unmarked() + " AND NOT coalesce(" + s.Has(s.Values.Values()...) + ", false)"
}

// Unreadable returns the condition that a row's mark is neither that of a sent row nor that of an
// unsent one. Only SQLite lets a text into a flag, and a time be empty.
func (s States) Unreadable() string {
	switch name := s.ref(s.Mark); {
	case !s.d.DynamicTypes || s.Mark.Name == "":
		return ""
	case s.as == mapping.SentTime:
		return name + " = ''"
	default:
		return "typeof(" + name + ") = 'text' AND lower(" + name + ") NOT IN ('true', 't')"
	}
}

// Prunable returns the condition that a delivered row may be removed. A flag of another value than the
// relay's is a state of the application's own, such as "failed".
func (s States) Prunable() string {
	switch {
	case s.as == mapping.SentFlag:
		return s.ref(s.Mark) + " = " + s.d.TrueValue(s.Mark.Kind)
	case s.Unreadable() != "":
		return "NOT (" + s.Unreadable() + ")"
	}
	return "1 = 1"
}

// Has returns the condition that the status is one of the values.
func (s States) Has(values ...string) string {
	name := s.ref(s.Status)
	if s.Status.Enum && s.Status.Domain { // which has no operators of its own
		name = "CAST(" + name + " AS " + s.Status.Type + ")"
	}
	var constants, either []string
	for _, value := range values {
		if value != "" || s.Status.Character {
			constants = append(constants, s.Constant(s.Status, value))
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

// Constant renders a value of a column. PostgreSQL gives a quoted constant the column's type.
func (s States) Constant(c dialect.Column, value string) string {
	if c.Character || c.Enum || s.d.TypedConstants && c.Kind != dialect.KindInt {
		return s.d.CollatedLiteral(value)
	}
	if number := numberOf(value); number != "" {
		return number
	}
	return s.d.CollatedLiteral(value)
}

// numberOf returns the digits of an integer or a boolean, and "" for any other text.
func numberOf(value string) string {
	switch {
	case value == "true":
		return "1"
	case value == "false":
		return "0"
	case dialect.IsInteger(value):
		return value
	}
	return ""
}
