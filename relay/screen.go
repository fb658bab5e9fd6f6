package relay

import (
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/stored/waitnote"
)

// screen decides which rows must not go to a broker, for both claim modes. It has no state.
// None of its verdicts counts an attempt, because no broker was asked.
//
//	too large for the memory   held, and looked at again now and then: a larger relay.memory admits it
//	beyond a fixed limit       blocked until an operator acts, or a dead letter if the store cannot hold it
//	expired                    a dead letter
//	asked to wait              held for a further step (askedwait.go)
type screen struct {
	*env
	connection *connection
}

const (
	// maxNameBytes bounds an event's type and content type. Writers are asked for 255 bytes at
	// most, but the types in adopted tables can be long class names.
	maxNameBytes = 4096
	// recheckSize is how long an event that is too large waits before it is read again.
	recheckSize = 10 * time.Second
)

// stops reports whether a row must not be sent.
func (s *screen) stops(it *item) bool { return beyondLimits(&it.row) || s.expired(it) || s.waits(it) }

func beyondLimits(r *Row) bool {
	return r.Unloaded > 0 || r.Flaw != "" || len(r.Type) > maxNameBytes || len(r.ContentType) > maxNameBytes
}

func (s *screen) expired(it *item) bool {
	left, expires := s.timeLeft(it)
	return expires && left <= 0 && !beyondLimits(&it.row)
}

// timeLeft returns the time until a row expires, if it ever does. A replayed row of an adopted
// table has no time of its replay, and would expire again at once.
func (s *screen) timeLeft(it *item) (left time.Duration, expires bool) {
	row, after := &it.row, it.queue.topic.route.ExpireAfter
	if after == 0 || row.Generation > 0 && (row.Queued.Equal(row.Created) || row.Queued.Equal(row.Available)) {
		return 0, false
	}
	return latest(row.Queued, row.Available).Add(after).Sub(s.connection.now()), true
}

// verdict says what to write for a row that the screen stops.
func (s *screen) verdict(it *item) verdict {
	row := &it.row
	if note, _, ok := waitnote.Cut(row.LastError); ok && !beyondLimits(row) && !s.expired(it) {
		return verdict{mark: s.holdUntil(it, note.Until, row.LastError)}
	}
	if !beyondLimits(row) {
		cause := fmt.Sprintf("not delivered within %v (expire_after)", it.queue.topic.route.ExpireAfter)
		if row.LastError != "" {
			cause += "; last error: " + row.LastError
		}
		return verdict{death: &Death{Ref: row.Ref, Attempts: row.Attempts, Class: string(expired), Cause: CleanText(cause, maxErrorBytes)}}
	}
	if row.Unholdable {
		cause := "the event can be neither sent nor held: " + row.Flaw
		s.log.Warn("dead letter", "topic", CleanText(it.queue.topic.base, 255), branchAttr(it.queue.topic.branch), "event", row.EventID, "error", cause)
		return verdict{death: &Death{Ref: row.Ref, Attempts: row.Attempts, Class: string(permanent), Cause: cause}}
	}
	m := lastError(it, causeOf(s.problem(row)))
	if m.Held = HeldBlocked; row.Unloaded > 0 {
		m.Held, m.After = HeldRetry, recheckSize
	}
	if m.Error != row.LastError {
		s.log.Warn("event held: beyond a limit", topicAttr(row.Topic), "key", s.safeKey(row.Key.Key), "event", row.EventID, "error", m.Error)
	}
	return verdict{mark: m}
}

// problem says which limit a row exceeds.
func (s *screen) problem(row *Row) error {
	flaw := row.Flaw
	switch {
	case row.Unloaded > 0:
		mebibytes := (row.Unloaded + 1<<20 - 1) >> 20 * int64(s.share.databases)
		return Hint(fmt.Errorf("too large: the event has %d bytes, and relay.memory admits %d", row.Unloaded, s.share.limits.RowBytes),
			fmt.Sprintf("set relay.memory to %dMiB or more, or skip or delete the event", mebibytes))
	case len(row.Type) > maxNameBytes:
		flaw = fmt.Sprintf("its type is longer than %d bytes", maxNameBytes)
	case len(row.ContentType) > maxNameBytes:
		flaw = fmt.Sprintf("its content_type is longer than %d bytes", maxNameBytes)
	}
	return Hint(errors.New("the event cannot be sent: "+flaw), `correct the event and run "postrider retry", or remove it with "postrider skip"`)
}

// logExpired reports the events that have expired together.
func (s *screen) logExpired(events int) {
	if events > 0 {
		s.log.Warn("dead letters: events expired", "events", events, "hint", `see "postrider events --state dead --cause expired"`)
	}
}
