package adopt

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/text/input/zoneshift"
	"github.com/postrider/postrider/store/adopted"
)

var (
	createdTimes  = names("created_at created created_on inserted_at occurred_at occurred_on created_date creation_date event_time timestamp time")
	availables    = names("available_at scheduled_at scheduled_for deliver_at deliver_after send_after not_before process_after run_at visible_at")
	retries       = names("retry_at next_retry_at next_retry next_attempt_at next_attempt retry_after")
	attemptCounts = names("attempts attempt_count retry_count retries tries delivery_attempts failures attempt failure_count try_count publish_attempts")
)

// timeFinder maps the creation time, the schedule and their time zone.
type timeFinder struct{ inquiry }

func (f *timeFinder) created() {
	f.pool.use(f.draft.CreatedAt)
	fill(&f.draft.CreatedAt, f.pool.byName(createdTimes, f.table.holdsTime), f.pool.byTest(f.table.plays(roleCreated)))
}

// schedule finds the time before which an event is not to be sent. If that column defaults to
// now, it is probably what a relay moves ahead when an attempt has failed. [askAboutSchedule]
// compares these guesses with the rows.
func (f *timeFinder) schedule() {
	m := f.draft
	writes := m.Sent.As != adopted.SentCursor
	retry := func(c *Column) bool {
		w := split(c.Name).without(timeWords)
		return f.table.role(c) == roleSchedule && w.has(names("next")) && w.only(names("next"), attemptWords)
	}
	if writes {
		fill(&m.RetryAt, f.pool.byName(retries, f.table.holdsTime), f.pool.byTest(retry))
	}
	if m.AvailableAt != "" {
		return
	}
	fill(&m.AvailableAt, f.pool.byName(availables, f.table.holdsTime), f.pool.byTest(func(c *Column) bool {
		w := split(c.Name).without(timeWords, fillers)
		delay := names("scheduled schedule available visible due after delay delayed until")
		// publish_at is a schedule unless the evidence has made it the sent mark.
		imperative := f.table.role(c) == roleMaybeSent && w.only(names("send publish dispatch process deliver")) && slices.Contains(split(c.Name), "at")
		return f.table.isTime(c) && (imperative || w.has(delay) && w.only(delay, sendWords, names("for")))
	}))
	if c := f.table.column(m.AvailableAt); writes && c != nil && m.RetryAt == "" && !c.Nullable && c.Default != "" {
		m.RetryAt, m.AvailableAt = m.AvailableAt, ""
		f.report.note("%s has a default, so it is read as the time of the next attempt. If the application sets it to delay rows, add %s.",
			c.Name, shell("--available-at", c.Name))
	}
}

const (
	// clockSlack is how far a fresh row's time may be from the current time.
	clockSlack = 5 * time.Minute
	// maxOffset is the offset of the easternmost zone.
	maxOffset = 14 * time.Hour
)

var (
	clockDefault = regexp.MustCompile(`(?i)now|current_timestamp|localtime|_timestamp\(`)
	utcDefault   = regexp.MustCompile(`(?i)utc`)
)

// fixedZone returns a zone that is named by its offset, such as +02:00.
func fixedZone(offset time.Duration) *time.Location {
	seconds := int(offset.Seconds())
	return time.FixedZone(time.Time{}.In(time.FixedZone("", seconds)).Format("-07:00"), seconds)
}

func offsetOf(at time.Time) time.Duration {
	_, seconds := at.Zone()
	return time.Duration(seconds) * time.Second
}

// zoneEvidence shows in which zone a table's times are written.
type zoneEvidence struct {
	column *Column       // a time without a zone by which the relay decides
	clock  time.Time     // the database's
	lead   time.Duration // how far the newest creation time is ahead of UTC
	// seasons are set if the clock's zone is only today's offset of a zone that changes.
	seasons *seasons
}

// newZoneEvidence returns nil if the mapping decides by no time that lacks a zone.
func newZoneEvidence(t *Table, m adopted.Mapping) *zoneEvidence {
	times := []string{m.CreatedAt, m.AvailableAt, m.RetryAt}
	i := slices.IndexFunc(times, func(name string) bool { return t.column(name) != nil && t.sql().lacksZone(t.column(name)) })
	if i < 0 {
		return nil
	}
	e := &zoneEvidence{column: t.column(times[i]), clock: t.clock, seasons: t.seasons, lead: -2 * maxOffset}
	for _, r := range t.Sample.rows() {
		at, err := time.Parse(time.DateTime, strings.Replace(r[m.CreatedAt], "T", " ", 1))
		if lead := at.Sub(t.clock); i == 0 && err == nil && lead <= maxOffset+clockSlack {
			e.lead = max(e.lead, lead)
		}
	}
	return e
}

// decide returns the zone to map, or a question. Both are empty if nothing speaks against UTC. It proposes
// the database's zone if a column's default or the newest row shows that the times are in it. It asks if
// the times may be local and nothing shows their zone, as when the database is not in UTC.
func (e *zoneEvidence) decide() (zone string, _ *Question) {
	zone, question := e.weigh()
	local := e.clock.Location().String()
	offered := question != nil && slices.Contains(question.Options[0].Args, local)
	if e.seasons != nil && (zone == local || offered) {
		return "", e.seasons.question(e.column, e.clock)
	}
	return zone, question
}

// weigh is decide for a database whose zone has a name, or never changes its offset.
func (e *zoneEvidence) weigh() (zone string, _ *Question) {
	local, offset := e.clock.Location().String(), offsetOf(e.clock)
	isLocal := offset != 0 || e.seasons != nil || offsetOf(e.clock.AddDate(0, 6, 0)) != 0 // London is at UTC in winter only
	possible := func(offset time.Duration) bool { return e.lead <= offset+clockSlack }
	fresh := func(offset time.Duration) bool { return (e.lead - offset).Abs() <= clockSlack }
	switch {
	case !possible(0) && !possible(offset):
		least := leastZone(e.lead)
		return "", e.question(least, fmt.Sprintf("the newest row is %s ahead of UTC, so the offset is at least %s", e.lead.Round(time.Minute), least))
	case !possible(0):
		return local, nil
	case !isLocal || utcDefault.MatchString(e.column.Default):
		return "", nil
	case !possible(offset):
		return "UTC", nil
	case offset != 0 && fresh(offset), clockDefault.MatchString(e.column.Default) && (offset == 0 || !fresh(0)):
		return local, nil
	}
	return "", e.question(local, "the database's zone is "+local+", but the application may write the column itself")
}

func (e *zoneEvidence) question(zone, seen string) *Question {
	return &Question{
		Text:    "In which time zone is " + e.column.Name + " written? A name such as Europe/Berlin follows daylight saving time, and an offset does not.",
		Seen:    []string{seen},
		Options: []Option{option("In "+zone+".", "--time-zone", zone), option("In UTC.", "--time-zone", "UTC")},
	}
}

// timeZone maps the zone of the times that have none. With a wrong zone, fresh events expire or
// wait for hours.
func (f *timeFinder) timeZone() {
	e := newZoneEvidence(f.table, f.draft.Mapping)
	if f.draft.TimeZone = f.answers.TimeZone; f.draft.TimeZone != "" || e == nil {
		return
	}
	zone, question := e.decide()
	if question == nil && (zone == "" || zone == "UTC") {
		question = cmp.Or(f.askAboutDue(f.draft.AvailableAt), f.askAboutDue(f.draft.RetryAt))
	}
	switch {
	case question != nil:
		f.report.ask(question.Text, question.Seen, question.Options...)
	case zone != "":
		f.draft.TimeZone = zone
		f.report.note("%s has no time zone and is read as %s. If the application writes another zone, name it with --time-zone.", e.column.Name, zone)
	}
}

// askAboutDue returns a question if a column of due times does not look like UTC. It never
// decides, because the events may be delayed on purpose.
func (f *timeFinder) askAboutDue(name string) *Question {
	t, c := f.table, f.table.column(name)
	if c == nil || !t.sql().lacksZone(c) || name == f.draft.RetryAt && t.Sample.any(isUnset(c)) { // only failures set it
		return nil
	}
	due := func(r Row) (time.Time, bool) {
		at, err := time.Parse(time.DateTime, strings.Replace(r[name], "T", " ", 1))
		return at, err == nil
	}
	var delays []time.Duration
	for _, r := range t.Sample.rows() {
		if at, ok := due(r); ok && isSetValue(r[f.draft.CreatedAt]) {
			delays = append(delays, at.Sub(parseTime(r[f.draft.CreatedAt])))
		}
	}
	e := zoneEvidence{column: c}
	if offset := zoneshift.Of(delays); offset != 0 {
		return e.question(fixedZone(offset).String(), fmt.Sprintf("the shortest delay from %s to %s is %s, which is the offset of a zone%s", f.draft.CreatedAt, name, offset, lateBy(offset)))
	}
	candidates, lead := t.Sample.rows(), time.Duration(0) // without an order, any row may be the newest
	if _, newest := t.Sample.ends(); newest != nil {
		candidates = []Row{newest}
	}
	for _, r := range candidates {
		if at, ok := due(r); ok && at.Sub(t.clock) <= maxOffset+clockSlack {
			lead = max(lead, at.Sub(t.clock))
		}
	}
	if delays == nil && lead > clockSlack {
		return e.question(leastZone(lead), fmt.Sprintf("in UTC, the newest row is due only in %s%s", lead.Round(time.Minute), lateBy(lead)))
	}
	return nil
}

// lateBy says what follows if due times that are ahead of UTC by offset are read as UTC.
func lateBy(offset time.Duration) string {
	effect := "late"
	if offset < 0 {
		effect = "early"
	}
	return fmt.Sprintf("; if its time zone is the cause, every event will be about %s %s unless you name that zone", offset.Abs().Round(time.Minute), effect)
}

// leastZone names the westernmost zone whose clock can show a time that is ahead of UTC by lead.
func leastZone(lead time.Duration) string {
	return fixedZone((lead - clockSlack).Truncate(30*time.Minute) + 30*time.Minute).String()
}
