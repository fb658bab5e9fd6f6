package existing

import "slices"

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
