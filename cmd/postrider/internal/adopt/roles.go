package adopt

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// words is a name split into lower-case words, or a vocabulary of such words.
type words []string

// names makes a vocabulary. An entry with underscores is a whole name without them.
func names(list string) words {
	all := strings.Fields(list)
	for i := range all {
		all[i] = plain(all[i])
	}
	return all
}

var wordPattern = regexp.MustCompile(`[A-Z]+[a-z]*|[a-z]+|[0-9]+`)

// split finds the words of ProcessedOnUtc, processed_on_utc and processedonutc.
func split(name string) (out words) {
	for _, word := range wordPattern.FindAllString(name, -1) {
		word = strings.ToLower(word)
		if parts := segment(word, 4); parts != nil {
			out = append(out, parts...)
		} else {
			out = append(out, word)
		}
	}
	return out
}

// segment divides a word into at most n words of the dictionary, or returns nil.
func segment(word string, n int) words {
	if slices.Contains(dictionary, word) {
		return words{word}
	}
	for cut := len(word) - 2; cut >= 2 && n > 1; cut-- {
		if slices.Contains(dictionary, word[:cut]) {
			if rest := segment(word[cut:], n-1); rest != nil {
				return append(words{word[:cut]}, rest...)
			}
		}
	}
	return nil
}

// has reports whether any word is in one of the vocabularies.
func (w words) has(vocabularies ...words) bool {
	return len(w.without(vocabularies...)) < len(w)
}

// only reports whether there are words, and all are in the vocabularies.
func (w words) only(vocabularies ...words) bool {
	return len(w) > 0 && len(w.without(vocabularies...)) == 0
}

func (w words) without(vocabularies ...words) words {
	return slices.DeleteFunc(slices.Clone(w), func(word string) bool {
		return slices.ContainsFunc(vocabularies, func(v words) bool { return slices.Contains(v, word) })
	})
}

// plain normalizes a name, so that PublishedAt and published_at compare equal.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return -1
	}, strings.ToLower(name))
}

// The words from which a column's role is read.
var (
	timeWords = names("at on utc date time timestamp datetime ts dt ms millis epoch unix when gmt")
	// fillers add nothing to the meaning of a name.
	fillers = names("is has was been flag yn event events message messages msg outbox record to in kafka broker bus mq rabbit rabbitmq nats sns sqs queue successfully")

	sentWords = names("sent published processed delivered dispatched relayed forwarded completed handled emitted produced done finished " +
		"acked acknowledged transmitted pushed synced exported succeeded consumed complete")
	// sendWords can name the time of sending, but also a schedule or the time of writing.
	sendWords    = names("send publish publication process dispatch delivery deliver completion relay sync export ack finish success notified confirmed executed posted")
	unsentWords  = names("pending unsent unpublished unprocessed undelivered undispatched")
	needWords    = names("not needs need requires awaiting")
	statusWords  = names("status state phase stage")
	lockWords    = names("lock locked lease leased claimed")
	claimWords   = names("claim reserved picked processing sending publishing started worker inflight progress acquired taken")
	givenUpWords = names("dead letter lettered deadletter dlq poison poisoned blocked blacklisted parked abandoned quarantined exhausted gave given up permanently permanent")
	droppedWords = names("deleted cancelled canceled discarded skipped ignored suppressed expired archived rejected superseded disabled")
	failedWords  = names("failed failure error errored fail")
	errorWords   = names("error errors err exception failure fail")
	attemptWords = names("attempt attempts attempted retry retries tries try failures")
	createdWords = names("created create creation inserted insert occurred occured occurrence added recorded raised happened generated")
	// storedWords name the time of writing, or the time at which a relay passed the event on.
	storedWords  = names("written stored saved logged queued enqueued")
	updatedWords = names("updated update modified changed")
	laterWords   = names("next after until before scheduled schedule available visible due expires expiry expiration expire ttl delay deadline")
	payloadWords = names("payload body data content json serialized blob envelope document bytes")

	dictionary = slices.Concat(timeWords, fillers, sentWords, sendWords, unsentWords, needWords, statusWords, lockWords, claimWords,
		givenUpWords, droppedWords, failedWords, errorWords, attemptWords, createdWords, storedWords, updatedWords, laterWords, payloadWords,
		names("id by last max count name code type key topic reason text token owner header headers offset position sequence version exchange destination"))
)

// role is what a column's name and type suggest about delivery.
type role int

const (
	roleNone      role = iota
	roleSent           // set once the event was sent
	roleMaybeSent      // publish_date, email_sent_at: it needs further evidence
	roleUnsent         // a flag that is true until the event was sent
	roleStatus
	roleClaim   // a relay's lock or lease
	roleGivenUp // the old relay gave the row up
	roleDropped // the application withdrew the row
	roleFailed  // the last failure, or the final one
	roleError
	roleAttempts
	roleMaxAttempts
	roleCreated
	roleUpdated
	roleSchedule // a time of an attempt, a delay or an expiry
)

func (t *Table) role(c *Column) role {
	all := split(c.Name)
	w := all.without(timeWords, fillers)
	isTime, isFlag := t.isTime(c), t.isFlag(c)
	scalar := c.kind != kindJSON && c.kind != kindBytes && c.kind != kindUUID
	switch {
	case !isTime && scalar && w.has(statusWords) && w.only(statusWords, sentWords, sendWords, claimWords, names("name code id type current")):
		return roleStatus
	case w.has(lockWords), w.has(claimWords) && (isTime || isFlag || w.has(names("by worker token"))):
		return roleClaim
	case !isTime && !isFlag && c.kind != kindInt && w.has(errorWords):
		return roleError
	case !isTime && c.kind == kindInt && (w.has(attemptWords) || w.has(errorWords) && w.has(names("count"))):
		if w.has(names("max limit")) {
			return roleMaxAttempts
		}
		return roleAttempts
	case isTime && (w.has(attemptWords, laterWords) || w.has(sendWords) && w.has(names("by"))):
		return roleSchedule
	case (isTime || isFlag) && w.has(givenUpWords) && w.only(givenUpWords, failedWords):
		return roleGivenUp
	case (isTime || isFlag || t.isYesNo(c)) && w.only(droppedWords, names("del")):
		return roleDropped
	case (isTime || isFlag) && w.has(failedWords):
		return roleFailed
	case isFlag && (w.has(unsentWords) && w.only(unsentWords, sendWords, claimWords) || w.has(needWords) && w.without(needWords).only(sentWords, sendWords)):
		return roleUnsent
	case scalar && w.only(sentWords) && !slices.Contains(names("to in"), all[len(all)-1]): // sent_to is an address
		return roleSent
	case isTime && (len(w) == 0 || w.only(createdWords) || w.only(storedWords) && (!c.Nullable || c.Default != "") && !t.usesZero(c)):
		return roleCreated
	case isTime && w.without(names("last")).only(updatedWords):
		return roleUpdated
	case scalar && w.has(sentWords, sendWords) && (isTime || isFlag):
		return roleMaybeSent
	}
	return roleNone
}

// dynamicTypes says that a column's type does not say what it holds.
func (t *Table) dynamicTypes() bool { return sqldialect.For(t.Dialect).DynamicTypes }

// isTime reports whether a column holds times. Numbers do if the name or the sample says so.
func (t *Table) isTime(c *Column) bool {
	w := split(c.Name)
	switch {
	case c.kind == kindTime || c.kind == kindBool || c.kind == kindJSON:
		return c.kind == kindTime
	case c.kind != kindInt && !t.dynamicTypes():
		return c.kind == kindText && w.has(sentWords) && w.has(timeWords)
	}
	return w.has(timeWords, names("until after before")) || slices.Contains(createdTimes, plain(c.Name)) ||
		w.only(sentWords) && t.Sample.any(func(r Row) bool { return !parseDay(r[c.Name]).IsZero() })
}

// isFlag reports whether a column can be a boolean.
func (t *Table) isFlag(c *Column) bool {
	if c.kind != kindInt || t.isTime(c) {
		return c.kind == kindBool
	}
	return !c.Serial && !split(c.Name).has(attemptWords, names("count id version code")) &&
		!t.Sample.any(func(r Row) bool { v := r[c.Name]; return v != "" && v != "0" && v != "1" })
}

// isYesNo reports whether a text is a flag that holds Y or N.
func (t *Table) isYesNo(c *Column) bool {
	initial, _ := c.constantDefault()
	values := slices.Concat(t.Sample.values(c.Name), t.declared(c), []string{initial})
	return c.kind == kindText && slices.Contains(values, "N") && !slices.ContainsFunc(values, func(v string) bool { return v != "" && v != "Y" && v != "N" })
}

// plays returns the test that a column has one of the roles.
func (t *Table) plays(roles ...role) func(*Column) bool {
	return func(c *Column) bool { return slices.Contains(roles, t.role(c)) }
}

func (t *Table) hasRole(r role) bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return t.role(&c) == r })
}

// attemptColumns returns the count of attempts and its limit. Either may be nil.
func (t *Table) attemptColumns(unused []string) (attempts, limit *Column) {
	for i := range slices.Backward(t.Columns) {
		switch c := &t.Columns[i]; {
		case slices.Contains(unused, c.Name):
		case t.role(c) == roleAttempts:
			attempts = c
		case t.role(c) == roleMaxAttempts:
			limit = c
		}
	}
	return attempts, limit
}

// holdsTime takes numbers and texts too: some databases have no type for times.
func (t *Table) holdsTime(c *Column) bool {
	return c.kind == kindTime || c.kind == kindInt || t.dynamicTypes() && c.kind != kindBool
}

// hasPayloadColumn is false for a table whose columns are the event. There, updated_at may be
// a fact of the event and must not be overwritten.
func (t *Table) hasPayloadColumn() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool {
		return isDocument(&c) || slices.Contains(payloads, plain(c.Name)) || split(c.Name).has(payloadWords)
	})
}

// usesZero reports whether a time column has a zero time in place of NULL.
func (t *Table) usesZero(c *Column) bool {
	value, constant := c.constantDefault()
	return constant && isZeroTime(value) || t.Sample.any(func(r Row) bool { v, ok := r[c.Name]; return ok && isZeroTime(v) })
}
