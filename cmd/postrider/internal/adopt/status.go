package adopt

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/store/adopted"
)

// state is what a value of a status column means.
type state int

const (
	stateUnknown state = iota
	statePending
	stateWaiting // queued: waiting for the relay, or handed to the broker already
	stateRetry
	stateSent
	stateProcessing
	stateFailed  // given up, or waiting for another attempt
	stateUnclear // one of several numbers whose rows have failed
	stateDead
	stateIgnored
	stateReported // known, but neither sent nor ignored: the relay reports such rows
)

var stateNames = []struct {
	state state
	names words
}{
	{statePending, names("pending new created ready unsent unpublished unprocessed undelivered waiting todo init initial not_sent not_published " +
		"not_processed to_send to_be_sent to_publish ready_to_send ready_to_publish awaiting")},
	{stateWaiting, names("queued enqueued scheduled started open stored received")},
	{stateRetry, names("retry retrying retryable retry_pending pending_retry retry_scheduled retry_wait failed_retryable retryable_failure")},
	{stateSent, slices.Concat(sentWords, names("success successful ok confirmed send_success publish_success"))},
	{stateProcessing, names("processing in_progress in_process in_flight sending publishing dispatching delivering relaying locked claimed leased reserved running picked active")},
	{stateFailed, names("failed failure fail error errored published_failed publish_failed send_failed send_fail")},
	{stateDead, names("dead dead_letter dead_lettered dlq poison poisoned abandoned exhausted gave_up given_up parked quarantined " +
		"permanently_failed failed_permanently failed_permanent permanent_failure undeliverable")},
	{stateIgnored, slices.Concat(droppedWords, names("blocked draft paused held on_hold dropped obsolete"))},
}

// stateByName reads a value's meaning from its word. Y and N answer the column's name.
func (t *Table) stateByName(c *Column, value string) state {
	word := plain(value)
	if role := t.role(c); role == roleSent || role == roleUnsent {
		yes, no := slices.Contains(names("y yes t true 1"), word), slices.Contains(names("n no f false 0"), word)
		numbered := isNumber(value) && !t.isFlag(c) && c.kind == kindInt // 1 is not "yes" beside a 2
		switch {
		case value == "-1" || yes && numbered:
		case yes && role == roleSent, no && role == roleUnsent:
			return stateSent
		case yes, no:
			return statePending
		}
	}
	for _, s := range stateNames {
		if slices.Contains(s.names, word) {
			return s.state
		}
	}
	return stateUnknown
}

// statusReader finds the status column and works out what its values mean.
type statusReader struct {
	inquiry
	known map[string]state // the meanings that a framework gives to statuses

	c, mark *Column  // mark may be nil
	values  []string // the default first, then the sampled values from the oldest, then the declared ones
	states  map[string]state
	given   []string // the values whose meaning the user or a preset has given
}

// findColumn finds the column whose values say what state a row is in, or returns nil. mark
// is the time or flag that was found, or nil.
func (s *statusReader) findColumn(mark *Column) *Column {
	if c := s.table.column(s.answers.StatusColumn); c != nil {
		return c
	}
	found := s.pool.free(func(c *Column) bool {
		switch role := s.table.role(c); {
		case c.Generated || s.table.isTime(c):
			return false
		case role == roleStatus:
			return mark == nil || s.known != nil || s.answers.hasValues() || !s.isBusinessStatus(c, mark)
		case role == roleUnsent, role == roleSent: // an inverted flag, or a flag with other values, such as Y and N
			return mark == nil || role == roleSent && !s.table.isFlag(c) && (s.followsMark(c, mark) || !s.table.Sample.any(isSet(mark)))
		case role == roleNone && mark != nil && is(kindText, kindOther)(c):
			return s.followsMark(c, mark)
		}
		return false
	})
	if len(found) > 1 {
		if searched := slices.DeleteFunc(slices.Clone(found), func(c *Column) bool { return !s.table.searched(c) }); len(searched) == 1 {
			return searched[0]
		}
		var options []Option
		for _, c := range found {
			options = append(options, option(c.Name+" does.", "--status-column", c.Name).withBacklog(s.table.Sample.changesWithAge(c)))
		}
		s.report.askProgress("Which column says whether an event was sent?", s.table.describeAll(found...), options...)
	}
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// followsMark reports whether a column has a word for "sent" in exactly the marked rows, and a
// word for "pending" elsewhere.
func (s *statusReader) followsMark(c, mark *Column) bool {
	initial, _ := c.constantDefault()
	return s.table.Sample.agree(isSet(mark), func(r Row) bool { return s.table.stateByName(c, r[c.Name]) == stateSent }) &&
		slices.ContainsFunc(append(s.table.Sample.values(c.Name), initial), func(v string) bool { return s.table.stateByName(c, v) == statePending })
}

// isBusinessStatus reports whether a status belongs to the event, such as the status of an order.
// Such a status is independent of the mark and has words that no relay uses.
func (s *statusReader) isBusinessStatus(c, mark *Column) bool {
	if len(s.table.predicates(c)) > 0 {
		return false
	}
	independent, foreign, numbers, familiar := 0, 0, 0, 0
	for _, v := range distinct(slices.Concat(s.table.Sample.values(c.Name), s.table.declared(c))) {
		with := func(marked bool) bool {
			return s.table.Sample.any(func(r Row) bool { return r[c.Name] == v && isSet(mark)(r) == marked })
		}
		if with(true) && with(false) {
			independent++
		}
		switch {
		case s.table.stateByName(c, v) != stateUnknown:
			familiar++
		case v != "" && !isNumber(v):
			foreign++
		case v != "":
			numbers++
		}
	}
	values := s.table.Sample.values(c.Name)
	unmaintained := len(values) == 1 && independent == 1
	// A number says nothing, and a relay may write its time for failed attempts too.
	return unmaintained || numbers > 0 && independent > 1 || foreign > 0 && (independent > 1 || independent > 0 && familiar == 0)
}

// read maps a status column, or asks about it.
func (s *statusReader) read(c, mark *Column) {
	s.pool.use(c.Name)
	s.c, s.mark, s.states = c, mark, map[string]state{}
	s.collect()
	s.weighErrors()
	s.weighMark()
	s.findPending()
	s.weighAge()
	asked := len(s.report.questions)
	if s.askForEssentials(); len(s.report.questions) > asked {
		return
	}
	s.weighFailed()
	s.askForUnindexed()
	s.askForUnknown()
	s.write()
}

func (s *statusReader) in(states ...state) []string {
	return slices.DeleteFunc(slices.Clone(s.values), func(v string) bool { return !slices.Contains(states, s.states[v]) })
}

func (s *statusReader) rows(value string) int {
	return s.table.Sample.count(func(r Row) bool { return r[s.c.Name] == value })
}

// marked counts the rows of a value that have the sent mark.
func (s *statusReader) marked(value string) int {
	return s.table.Sample.count(func(r Row) bool { return s.mark != nil && r[s.c.Name] == value && isSet(s.mark)(r) })
}

// infer sets a meaning unless one was given.
func (s *statusReader) infer(value string, to state) {
	if !slices.Contains(s.given, value) {
		s.states[value] = to
	}
}

// initial is the column's default in the spelling of its values.
func (s *statusReader) initial() (string, bool) {
	value, ok := s.c.constantDefault()
	if value == "true" || value == "false" {
		if is(kindBool, kindInt)(s.c) {
			value = s.table.sql().truth(s.c, value == "true")
		}
	}
	return value, ok
}

func (s *statusReader) collect() {
	if initial, ok := s.initial(); ok {
		s.values = []string{initial}
	}
	s.values = slices.Concat(s.values, s.table.Sample.values(s.c.Name), s.table.declared(s.c), s.table.indexed(s.c))
	if s.table.role(s.c) == roleUnsent {
		s.values = append(s.values, s.table.sql().truth(s.c, true), s.table.sql().truth(s.c, false))
	}
	if s.table.role(s.c) == roleSent && slices.Contains(s.values, "N") {
		s.values = append(s.values, "Y")
	}
	for _, v := range s.values {
		s.states[v] = s.table.stateByName(s.c, v)
	}
	give := func(to state, values ...string) {
		for _, v := range values {
			if v == null {
				v = ""
			} else if v == "" {
				continue
			}
			s.states[v], s.given = to, append(s.given, v)
		}
	}
	a := s.answers
	for _, v := range slices.Sorted(maps.Keys(s.known)) {
		give(s.known[v], v)
	}
	give(statePending, a.Pending...)
	give(stateProcessing, a.Processing...)
	give(stateIgnored, a.Ignore...)
	give(stateDead, a.DeadValue)
	give(stateSent, a.SentValue)
	s.values = slices.DeleteFunc(distinct(append(s.values, s.given...)), func(v string) bool { return v == hidden })
}

// weighMark lets the sent time or flag overrule the words.
func (s *statusReader) weighMark() {
	if s.mark == nil || !s.table.Sample.any(isSet(s.mark)) {
		return
	}
	initial, hasDefault := s.initial()
	named := slices.ContainsFunc(s.in(stateSent), func(v string) bool { return s.marked(v) > 0 })
	for _, v := range s.values {
		rows, marked := s.rows(v), s.marked(v)
		switch was := s.states[v]; {
		case rows == 0 || hasDefault && v == initial:
		case marked == rows && v != "" && !named && (was == stateUnknown || was == stateWaiting):
			s.infer(v, stateSent)
		case marked == rows && (was == stateUnknown || was == stateWaiting):
			s.infer(v, stateIgnored) // a later stage of a sent row
		case marked == 0 && was == stateSent: // "published" by the application, not yet by the relay
			s.infer(v, stateUnknown)
		}
	}
}

// findPending finds the values of new rows.
func (s *statusReader) findPending() {
	if initial, ok := s.initial(); ok {
		switch s.states[initial] {
		case stateUnknown, stateWaiting:
			s.infer(initial, statePending)
		case stateSent: // new rows start as sent, or the word has another meaning here
			s.infer(initial, stateUnknown)
		}
	}
	indexed := s.table.indexed(s.c)
	for _, v := range indexed {
		if was := s.states[v]; was == stateWaiting || was == stateUnknown && len(indexed) == 1 && len(s.in(statePending)) == 0 {
			s.infer(v, statePending)
		}
	}
	if len(s.in(statePending)) > 0 {
		return
	}
	if waiting := s.in(stateWaiting); len(waiting) == 1 && len(s.in(stateSent)) > 0 {
		s.infer(waiting[0], statePending)
		return
	}
	// Without a word for it, NULL or the first number is pending if the rows say the same.
	for _, v := range []string{"", "0"} {
		other := func(r Row) bool { return r[s.c.Name] != v }
		unmarked := s.mark != nil && s.rows(v) > 0 && s.marked(v) == 0
		if s.states[v] == stateUnknown && len(s.in(stateSent)) > 0 && (unmarked && v == "0" || s.table.Sample.progresses(other)) {
			s.infer(v, statePending)
			return
		}
	}
}

// sentValue is the value to write, or "" if there is none or there are several.
func (s *statusReader) sentValue() string {
	if s.answers.SentValue != "" {
		return s.answers.SentValue
	}
	values := s.in(stateSent)
	if len(values) > 1 {
		values = slices.DeleteFunc(values, func(v string) bool { return s.rows(v) == 0 })
	}
	if len(values) != 1 {
		return ""
	}
	return values[0]
}

// askForEssentials asks unless the pending values and the sent value are known.
func (s *statusReader) askForEssentials() {
	pending, sent := s.in(statePending), s.sentValue()
	if len(pending) > 0 && (sent != "" || s.answers.Delete) {
		return
	}
	pendings, sents := []string{first(pending)}, []string{sent}
	if len(pending) == 0 {
		pendings = s.in(stateWaiting, stateUnknown, stateRetry)
		if len(s.in(stateSent)) > 1 {
			pendings = append(pendings, s.in(stateSent)...)
		}
		slices.SortStableFunc(pendings, func(a, b string) int { return s.lastSeen(b) - s.lastSeen(a) })
	}
	if sent == "" {
		sents = slices.DeleteFunc(slices.Concat(s.in(stateSent), s.in(stateUnknown, stateWaiting)), func(v string) bool { return v == "" })
	}
	pendings, guessedPending := s.orGuess(pendings, "pending", "0")
	sents, guessedSent := s.orGuess(sents, "sent", "1", "2")
	var options []Option
	if oldest := first(s.table.Sample.values(s.c.Name)); len(pending) == 0 && !guessedPending && !s.answers.Delete && slices.Contains(sents, oldest) {
		// A drained table does not show the value of a new row.
		if unseen, _ := s.orGuess(nil, "pending", "0", "1"); !slices.Contains(s.values, unseen[0]) {
			options = append(options, option(fmt.Sprintf("All rows with %s were sent, and new rows have a value that no row has now. Replace %s with that value.", oldest, unseen[0]),
				"--status-column", s.c.Name, "--pending", unseen[0], "--sent-value", oldest))
		}
	}
	for _, from := range pendings {
		backlog := s.table.Sample.isBacklog(hasValue(s.c, from)) || s.table.stateByName(s.c, from) == statePending && s.rows(from) > 0
		args := []string{"--status-column", s.c.Name, "--pending", formatValue(from)}
		if s.answers.Delete {
			options = append(options, option("New rows have "+formatValue(from)+".", args...))
			continue
		}
		for _, to := range sents {
			// A closed list of values without a sent one leaves nothing to write.
			if from == to || len(options) > maxOptions || guessedSent && len(s.table.declared(s.c)) > 1 {
				continue
			}
			meaning := fmt.Sprintf("New rows have %s, and sent rows have %s.", formatValue(from), to)
			if guessedPending || guessedSent {
				meaning += " This is a guess: use the values that your application uses."
			}
			options = append(options, option(meaning, slices.Concat(args, []string{"--sent-value", to})...).withBacklog(backlog))
		}
	}
	if len(options) == 0 && len(pending) > 0 && !s.answers.writes() {
		options = append(options, option("New rows have "+formatValue(pending[0])+". Send those and leave the table as it is.",
			"--read-only", "--start", "beginning", "--where", s.table.sql().among(s.c, pending)).withBacklog(s.rows(pending[0]) > 0))
	}
	if sent == "" && (s.mark == nil || len(s.table.Sample.rows()) > 0 && !s.table.Sample.any(isSet(s.mark))) && !s.answers.Delete {
		options = append(options, option("New rows have "+formatValue(pendings[0])+", and sent rows are DELETED.",
			"--status-column", s.c.Name, "--pending", formatValue(pendings[0]), "--delete"))
	}
	if s.answers.StatusColumn == "" && !s.answers.hasValues() {
		options = append(options, option(s.c.Name+" says nothing about sending.", "--unused", s.c.Name))
	}
	s.report.askProgress("Which value of "+s.c.Name+" does a new row have, and which a sent row?", s.table.describeAll(s.c, s.mark), options...)
}

// lastSeen ranks a value by how typical it is of the newer half of the sample.
func (s *statusReader) lastSeen(value string) int {
	rows := s.table.Sample.rows()
	newer := &Sample{Rows: rows[len(rows)/2:]}
	return newer.count(func(r Row) bool { return r[s.c.Name] == value })
}

// orGuess returns the values, or if there are none, usual ones in the style of the column.
func (s *statusReader) orGuess(values []string, word string, numbers ...string) (_ []string, guessed bool) {
	switch example := first(s.values); {
	case len(values) > 0:
		return values, false
	case is(kindInt, kindBool)(s.c):
		return slices.DeleteFunc(append(numbers, "3"), func(v string) bool { return slices.Contains(s.values, v) && v != "3" })[:1], true
	case example == strings.ToUpper(example):
		word = strings.ToUpper(word)
	case example != strings.ToLower(example):
		word = strings.ToUpper(word[:1]) + word[1:]
	}
	return []string{word}, true
}

// weighFailed decides whether failed rows were given up or wait for another attempt. They were
// given up unless an index, a further status for dead letters or a future retry says otherwise.
func (s *statusReader) weighFailed() {
	hasDead := len(s.in(stateDead)) > 0 && s.answers.DeadValue == ""
	for _, v := range s.in(stateFailed) {
		polled := slices.ContainsFunc(s.table.predicates(s.c), func(condition string) bool {
			equal, _ := compared(condition, s.c.Name)
			return slices.Contains(equal, v) && slices.Contains(equal, first(s.in(statePending)))
		})
		switch due := s.table.Sample.any(func(r Row) bool { return r[s.c.Name] == v && s.awaitsRetry(r) }); {
		case polled && (hasDead || s.rows(v) == 0):
			s.states[v] = stateRetry
		case hasDead && s.rows(v) == 0:
			s.states[v] = stateReported
		case polled || hasDead || due:
			s.report.ask("Are rows with "+s.c.Name+" "+v+" still to be sent?",
				append(s.table.describeAll(s.c), "an index, a retry column or a separate status for dead letters suggests that the old relay tries them again"),
				option("Yes, send them.", "--pending", v), option("No, they were given up.", "--ignore", v))
		case s.rows(v) > 0:
			s.report.note("Rows with %s %s count as given up and are not sent. If the old relay tries them again, add %s.", s.c.Name, v, shell("--pending", v))
		}
	}
}

// awaitsRetry reports whether a failed row has attempts left, or a retry that lies ahead.
func (s *statusReader) awaitsRetry(r Row) bool {
	if attempts, limit := s.table.attemptColumns(s.answers.Unused); attempts != nil && limit != nil {
		return number(r[attempts.Name]) < number(r[limit.Name])
	}
	return slices.ContainsFunc(s.table.Columns, func(c Column) bool {
		if s.table.role(&c) != roleSchedule || !split(c.Name).has(names("next retry")) || split(c.Name).has(names("last")) {
			return false
		}
		// A retry time that only failed rows have was written for another attempt.
		onlyFailed := isSet(&c)(r) && !s.table.Sample.any(func(o Row) bool { return isSet(&c)(o) && o[s.c.Name] != r[s.c.Name] })
		return onlyFailed || parseDay(r[c.Name]).After(time.Now())
	})
}

// askForUnindexed asks about a status that looks pending, but that the index of the pending rows
// leaves out. Such rows may wait for the application to release them.
func (s *statusReader) askForUnindexed() {
	indexed, pending := s.table.indexed(s.c), s.in(statePending)
	if !slices.ContainsFunc(pending, func(v string) bool { return slices.Contains(indexed, v) }) {
		return
	}
	initial, hasDefault := s.initial()
	for _, v := range pending {
		if !slices.Contains(indexed, v) && !slices.Contains(s.given, v) && (s.rows(v) > 0 || hasDefault && v == initial) {
			s.report.ask("Are rows with "+s.c.Name+" "+formatValue(v)+" ready to be sent?", append(s.table.describeAll(s.c), "an index has the condition "+first(s.table.predicates(s.c))),
				option("No, leave them alone until their status changes.", "--ignore", formatValue(v)), option("Yes, send them.", "--pending", formatValue(v)))
		}
	}
}

// askForUnknown asks about values of unknown meaning that are frequent or may be retried. The
// relay reports the rows of any other, and leaves them as they are.
func (s *statusReader) askForUnknown() {
	for _, v := range s.in(stateUnknown, stateWaiting, stateUnclear) {
		switch rows := s.rows(v) - s.marked(v); {
		case rows*10 > len(s.table.Sample.rows()), s.states[v] == stateUnclear:
			s.report.ask("Are rows with "+s.c.Name+" "+formatValue(v)+" still to be sent?", s.table.describeAll(s.c, s.mark),
				option("No, leave them alone.", "--ignore", formatValue(v)), option("Yes, send them.", "--pending", formatValue(v)),
				option("Another relay is sending them.", "--processing", formatValue(v)))
		case rows > 0:
			s.report.note("The meaning of %s %s is unknown. The relay will not send those rows and will report them. To decide, add %s, %s or %s.",
				s.c.Name, formatValue(v), shell("--pending", formatValue(v)), shell("--processing", formatValue(v)), shell("--ignore", formatValue(v)))
		}
	}
}

// write puts the result into the mapping.
func (s *statusReader) write() {
	m := s.draft
	pending := slices.Concat(s.in(statePending), s.in(stateRetry))
	// A replay writes the first value, so that must be the value of a new row.
	slices.SortStableFunc(pending, func(a, b string) int { return s.replayRank(a) - s.replayRank(b) })
	m.Status = adopted.Status{Column: s.c.Name, Pending: pending, Processing: s.in(stateProcessing), TakeOver: s.answers.TakeOver}
	if !s.answers.Delete {
		m.Status.Sent = s.sentValue()
		m.Status.Dead = cmp.Or(s.answers.DeadValue, first(s.in(stateDead)), first(s.in(stateFailed)))
	}
	m.Status.Ignore = slices.DeleteFunc(s.in(stateIgnored, stateSent, stateDead, stateFailed), func(v string) bool {
		return v != "" && (v == m.Status.Sent || v == m.Status.Dead)
	})
	for _, list := range []*[]string{&m.Status.Processing, &m.Status.Ignore} {
		if len(*list) == 0 {
			*list = nil
		}
	}
	if !m.Status.TakeOver && slices.ContainsFunc(m.Status.Processing, func(v string) bool { return s.rows(v) > 0 }) {
		s.report.note("Rows with %s %s are claimed by the old relay and are not sent. Once it has stopped, --take-over sends them.", s.c.Name, strings.Join(m.Status.Processing, " or "))
	}
	s.chooseDecider()
}

func (s *statusReader) replayRank(value string) int {
	switch s.table.stateByName(s.c, value) {
	case stateFailed, stateRetry:
		return 2
	case stateUnknown:
		if value == "" {
			return 1
		}
	}
	return 0
}

// chooseDecider lets the status alone decide, unless the team's index or rows go by the mark.
func (s *statusReader) chooseDecider() {
	m := s.draft
	if s.mark == nil {
		m.Sent = adopted.Sent{As: adopted.SentStatus}
		return
	}
	if s.answers.SentColumn != "" || s.answers.Delete || s.known != nil && !s.table.searched(s.c) {
		return
	}
	both := slices.ContainsFunc(m.Status.Pending, func(v string) bool { return s.marked(v) > 0 })
	// The time of a failed attempt is no contradiction.
	contradiction := slices.ContainsFunc(m.Status.Pending, func(v string) bool { return s.marked(v) > 0 && s.replayRank(v) < 2 })
	switch {
	case contradiction && s.answers.StatusColumn == "":
		options := []Option{
			option("Send a row only if both say that it is unsent.", "--sent-column", s.mark.Name),
			option(s.c.Name+" decides.", "--status-column", s.c.Name),
		}
		if s.table.Sample.any(func(r Row) bool { return isSet(s.mark)(r) && s.hasFailed(r) }) { // the time may be that of any attempt
			slices.Reverse(options)
		}
		s.report.ask("Some rows are pending by "+s.c.Name+" but sent by "+s.mark.Name+". Which column is right?", s.table.describeAll(s.c, s.mark),
			append(options, option(s.c.Name+" says nothing about sending.", "--unused", s.c.Name))...)
	case m.Sent.As == adopted.SentTime && (both || s.table.searched(s.c) || !s.table.searched(s.mark)) && s.mark.Nullable:
		m.Sent, m.SentAt = adopted.Sent{As: adopted.SentStatus}, s.mark.Name
	case both:
		m.Sent = adopted.Sent{As: adopted.SentStatus}
		if s.table.isFlag(s.mark) {
			put(&m.OnSent, s.mark.Name, "="+s.table.sql().truth(s.mark, true))
		}
	}
}

// enoughOld is how many of the oldest rows must have a number before it is taken for "sent".
const enoughOld = 5

// hasFailed reports whether a row has an error text or a count of attempts as high as a
// relay's limit.
func (s *statusReader) hasFailed(r Row) bool {
	return slices.ContainsFunc(s.table.Columns, func(c Column) bool {
		role := s.table.role(&c)
		return role == roleError && c.Nullable && isSet(&c)(r) || role == roleAttempts && number(r[c.Name]) >= manyAttempts
	})
}

// all reports whether the sample has rows of a value, and all of them pass the test.
func (s *statusReader) all(value string, test func(Row) bool) bool {
	return s.rows(value) > 0 && !s.table.Sample.any(func(r Row) bool { return r[s.c.Name] == value && !test(r) })
}

// weighErrors takes a number for a failure if all its rows have failed. Such a row may have
// the sent time too, which some relays write for every attempt.
func (s *statusReader) weighErrors() {
	initial, _ := s.initial()
	failed := slices.DeleteFunc(s.in(stateUnknown), func(v string) bool {
		return !isNumber(v) || v == "0" || v == initial || !s.all(v, s.hasFailed)
	})
	for _, v := range failed {
		to := stateFailed
		if len(failed) > 1 { // one of them is probably tried again
			to = stateUnclear
		}
		s.infer(v, to)
	}
}

// weighAge reads numbers that no mark explains. It decides only where two are left: the
// lower is the default or the first of a count, and the higher is that of the oldest rows.
func (s *statusReader) weighAge() {
	left := s.in(stateUnknown, statePending)
	if s.table.role(s.c) == roleSent && slices.Contains(left, "0") && slices.Contains(left, "1") {
		left = []string{"0", "1"} // a flag such as is_sent with further values
	}
	if s.mark != nil || len(s.in(stateSent)) > 0 || len(left) != 2 || !isNumber(left[0]) || !isNumber(left[1]) || s.table.Sample == nil || s.table.Sample.Ordered < enoughOld {
		return
	}
	slices.SortFunc(left, func(a, b string) int { return int(number(a) - number(b)) })
	pending, sent := left[0], left[1]
	_, hasDefault := s.initial()
	starts := s.states[pending] == statePending || !hasDefault && (pending == "0" || pending == "1") && s.rows(pending) > 0
	oldest := !slices.ContainsFunc(s.table.Sample.Rows[:enoughOld], func(r Row) bool { return r[s.c.Name] != sent })
	if starts && oldest && s.states[sent] == stateUnknown && !s.table.Sample.any(func(r Row) bool { return r[s.c.Name] == sent && s.isClaimed(r) }) {
		s.infer(pending, statePending)
		s.infer(sent, stateSent)
		s.report.note("The oldest rows have %s %s, so that value counts as sent and %s as pending. If your application means otherwise, give --pending and --sent-value.", s.c.Name, sent, pending)
	}
}

func (s *statusReader) isClaimed(r Row) bool {
	return slices.ContainsFunc(s.table.Columns, func(c Column) bool { return s.table.role(&c) == roleClaim && isSet(&c)(r) })
}
