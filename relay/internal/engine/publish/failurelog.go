package publish

import (
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// failureLog tells how to end the wait of a failed event, which can last a day or have no limit.
type failureLog struct {
	*env.Env
	since   time.Time // when the current minute began
	logged  int       // since then
	omitted int       // since the last line
}

// failuresPerMinute bounds the lines, because an outage behind a handler fails each event of a backlog.
const failuresPerMinute = 20

// first logs an event's first failure with the event's id, for up to failuresPerMinute events a minute.
func (l *failureLog) first(it *buffer.Item, cause string) {
	if time.Since(l.since) >= time.Minute {
		l.since, l.logged = time.Now(), 0
	}
	if l.logged == failuresPerMinute {
		l.omitted++
		return
	}
	row := &it.Row
	hint := it.RetryOrSkip()
	if row.Key.Key != "" {
		hint = "later events of its key wait; " + hint
	}
	attrs := []any{naming.TopicAttr(row.Topic), "key", l.Redact.Key(row.Key.Key), "event", row.EventID, "error", cause, "hint", hint}
	if l.omitted > 0 {
		attrs = append(attrs, "not_logged", l.omitted)
	}
	l.Log.Warn("event failed, and will be retried", attrs...)
	l.logged++
	l.omitted = 0
}
