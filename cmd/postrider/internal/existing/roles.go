package existing

import (
	"slices"

	"github.com/postrider/postrider/internal/sqldialect"
)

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

// loose says that a column's type does not say what it holds.
func (t *Table) loose() bool { return sqldialect.For(t.Dialect).DynamicTypes }

// isTime reports whether a column holds times. Numbers do if the name or the sample says so.
func (t *Table) isTime(c *Column) bool {
	w := split(c.Name)
	switch {
	case c.kind == kindTime || c.kind == kindBool || c.kind == kindJSON:
		return c.kind == kindTime
	case c.kind != kindInt && !t.loose():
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
	return !c.Sequence && !split(c.Name).has(attemptWords, names("count id version code")) &&
		!t.Sample.any(func(r Row) bool { v := r[c.Name]; return v != "" && v != "0" && v != "1" })
}

// isYesNo reports whether a text is a flag that holds Y or N.
func (t *Table) isYesNo(c *Column) bool {
	initial, _ := c.constantDefault()
	values := slices.Concat(t.Sample.values(c.Name), t.declared(c), []string{initial})
	return c.kind == kindText && slices.Contains(values, "N") && !slices.ContainsFunc(values, func(v string) bool { return v != "" && v != "Y" && v != "N" })
}
