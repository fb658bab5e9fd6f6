package publish

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// overdueLog names the events whose handler exceeds its timeout, each at most once a minute.
type overdueLog struct {
	*env.Env
	since time.Time
	named []destinations.EventRef // since then
}

func (l *overdueLog) note(it *buffer.Item, err error) {
	if time.Since(l.since) >= time.Minute {
		l.since, l.named = time.Now(), nil
	}
	if len(l.named) == failuresPerMinute || slices.Contains(l.named, it.EventRef()) {
		return
	}
	l.named = append(l.named, it.EventRef())
	l.Log.Warn("handler exceeded its timeout", naming.TopicAttr(it.Row.Topic), "type", it.Type(), "key", l.Redact.Key(it.Row.Key.Key),
		"event", it.Row.EventID, "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
}
