package adopt

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// scheduleCheck compares the mapping's schedule with the sampled times. Names are only a guess,
// and both mistakes are harmful: a row that is sent before it is due cannot be called back, and
// a delay that counts as a retry makes the row expire.
type scheduleCheck struct {
	*Table
	m       *draft
	answers Answers
	zone    *time.Location // of the times that have none
}

func newScheduleCheck(t *Table, d *draft, a Answers) *scheduleCheck {
	return &scheduleCheck{Table: t, m: d, answers: a, zone: locationOf(d.TimeZone)}
}

// isBusinessDate reports whether the guessed schedule is only content: --payload names it, and it has
// not kept rows from being sent. The flag alone does not show that, because a schedule may be sent too.
func (s *scheduleCheck) isBusinessDate() bool {
	c := s.column(s.m.AvailableAt)
	if c == nil || s.answers.AvailableAt != "" {
		return false
	}
	return slices.Contains(strings.Split(s.answers.Payload, ","), c.Name) && s.sentEarly(c) > 0
}

// askAboutSchedule returns a question if the rows contradict the mapping.
func askAboutSchedule(t *Table, d *draft, a Answers) Questions {
	if a.AvailableAt != "" {
		return nil
	}
	s := newScheduleCheck(t, d, a)
	if q := cmp.Or(s.ignoredByTheOldRelay(), s.delayedWithoutFailure(), s.unmapped()); q != nil {
		return Questions{*q}
	}
	return nil
}

// locationOf reads a mapping's zone. One that cannot be read counts as UTC until the mapping is validated.
func locationOf(zone string) *time.Location {
	if at, err := time.Parse("-07:00", zone); err == nil {
		return fixedZone(offsetOf(at))
	}
	if location, err := time.LoadLocation(zone); err == nil {
		return location
	}
	return time.UTC
}

// timeIn returns a row's time as the relay would read it, or the zero time.
func (s *scheduleCheck) timeIn(r Row, c *Column) time.Time {
	if c == nil || !isSet(c)(r) {
		return time.Time{}
	}
	if at, err := time.ParseInLocation(time.DateTime, strings.Replace(r[c.Name], "T", " ", 1), s.zone); err == nil && s.sql().lacksZone(c) {
		return at
	}
	return parseTime(r[c.Name])
}

// waits returns the test that a row is unsent and has a time that is more than lead ahead.
func (s *scheduleCheck) waits(c *Column, lead time.Duration) func(Row) bool {
	return func(r Row) bool { return s.m.isPending(r) && s.timeIn(r, c).After(s.clock.Add(lead)) }
}

// sentEarly counts the rows that were sent before their time in a column. It returns 0 if they are
// so few that an operator may have sent them by hand.
func (s *scheduleCheck) sentEarly(c *Column) int {
	mark, slack := s.column(cmp.Or(s.m.SentAt, s.m.Sent.Column)), clockSlack
	if mark != nil && s.sql().lacksZone(mark) != s.sql().lacksZone(c) {
		slack += maxOffset
	}
	sent := func(r Row) bool { return s.m.wasSent(r) && isSet(c)(r) }
	early := s.Sample.count(func(r Row) bool {
		return sent(r) && s.timeIn(r, c).After(cmp.Or(s.timeIn(r, mark), s.clock).Add(slack))
	})
	if 10*early <= s.Sample.count(sent) {
		return 0
	}
	return early
}

// ignoredByTheOldRelay doubts a schedule that has not kept rows from being sent, such as an invoice's due date.
func (s *scheduleCheck) ignoredByTheOldRelay() *Question {
	c := s.column(s.m.AvailableAt)
	if c == nil || s.sentEarly(c) == 0 {
		return nil
	}
	options := []Option{waitFor(c)}
	if slices.Contains(s.m.PayloadOf, c.Name) {
		options = append(options, s.sendAtOnce(c))
	}
	return &Question{
		Text:    "Must a row wait until " + c.Name + "?",
		Seen:    []string{fmt.Sprintf("%d sampled rows were sent before their %s", s.sentEarly(c), c.Name)},
		Options: append(options, option(c.Name+" does not delay a row, and is not sent.", "--unused", c.Name)),
	}
}

// delayedWithoutFailure doubts a retry time that is ahead in rows which have not failed.
func (s *scheduleCheck) delayedWithoutFailure() *Question {
	c := s.column(s.m.RetryAt)
	if c == nil || s.m.AvailableAt != "" || s.answers.RetryAt != "" {
		return nil
	}
	lead := clockSlack
	if attempts, _ := s.attemptColumns(nil); attempts == nil && !s.hasRole(roleError) && split(c.Name).has(attemptWords) {
		lead = 24 * time.Hour // the table does not show failures, so only a time beyond any backoff counts
	}
	n := s.Sample.count(func(r Row) bool { return s.waits(c, lead)(r) && !s.hasFailed(r) })
	if n == 0 {
		return nil
	}
	return &Question{
		Text: "Does the application set " + c.Name + " to delay rows?",
		Seen: []string{fmt.Sprintf("%s is in the future in %d unsent rows that show no failed attempt", c.Name, n)},
		Options: []Option{
			waitFor(c),
			option("Only failed attempts move "+c.Name+". The relay writes it, and a row's age counts from its creation.", "--retry-at", c.Name),
		},
	}
}

func (s *scheduleCheck) hasFailed(r Row) bool {
	return slices.ContainsFunc(s.Columns, func(c Column) bool { return s.plays(roleAttempts, roleError)(&c) && isSet(&c)(r) })
}

// unmapped asks about a time that has no part in the mapping, and may be a schedule. It takes a column
// for one if unsent rows of the sample have a future time there, or if the column is named like a delay.
func (s *scheduleCheck) unmapped() *Question {
	for i := range s.Columns {
		c := &s.Columns[i]
		if !s.isOpen(c) || !s.mayHoldDueTimes(c) || s.sentEarly(c) > 0 {
			continue
		}
		seen := s.describe(c)
		if n := s.Sample.count(s.waits(c, clockSlack)); n > 0 {
			seen = fmt.Sprintf("%s is in the future in %d unsent rows", c.Name, n)
		} else if s.m.AvailableAt != "" || !s.isNamedAsDelay(c) {
			continue
		}
		return &Question{
			Text:    "Must a row wait until " + c.Name + "? Otherwise it is sent at once, which cannot be undone.",
			Seen:    []string{seen},
			Options: []Option{waitFor(c), s.sendAtOnce(c)},
		}
	}
	return nil
}

// isOpen reports whether neither the mapping nor the user has given a column a part other than that of content.
func (s *scheduleCheck) isOpen(c *Column) bool {
	parts := s.m.Mapping
	parts.PayloadOf = nil
	named := slices.Concat(parts.Columns(), s.answers.Unused, strings.Split(s.answers.Payload, ","))
	return !slices.Contains(named, c.Name) && !mentions(s.m.condition(), c.Name)
}

func (s *scheduleCheck) mayHoldDueTimes(c *Column) bool {
	w := split(c.Name)
	if w.has(names("expires expiry expiration expire ttl deadline")) || !s.plays(roleNone, roleSchedule, roleMaybeSent)(c) {
		return false
	}
	if s.isTime(c) {
		return true
	}
	// Any large number reads as a time, so all values must be near the present.
	const near = 10 * 365 * 24 * time.Hour
	distant := func(r Row) bool { return isSet(c)(r) && s.timeIn(r, c).Sub(s.clock).Abs() > near }
	return s.holdsTime(c) && !w.has(idWords, counterWords) && !s.Sample.any(distant)
}

// isNamedAsDelay is for a table in which no row happens to wait.
func (s *scheduleCheck) isNamedAsDelay(c *Column) bool {
	w := split(c.Name)
	return s.role(c) == roleSchedule && w.has(laterWords) && !w.has(attemptWords)
}

func waitFor(c *Column) Option {
	return option("Send no row before its "+c.Name+".", "--available-at", c.Name)
}

// sendAtOnce keeps a column in the payload if it is a part of it.
func (s *scheduleCheck) sendAtOnce(c *Column) Option {
	if slices.Contains(s.m.PayloadOf, c.Name) {
		return option(c.Name+" does not delay a row, and is sent in the payload.", "--payload", strings.Join(s.m.PayloadOf, ",")+",")
	}
	return option(c.Name+" does not delay a row.", "--unused", c.Name)
}
