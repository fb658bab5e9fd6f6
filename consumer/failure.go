package consumer

import (
	"errors"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/inboxdb"
)

// refused counts an event's refusal. It returns how long to wait before the next try,
// or the refusal itself when there is none to be made: the event is dead.
func (c *Consumer) refused(j *job, r *attempt.Refusal) (dead *attempt.Refusal, delay time.Duration) {
	c.attempts.Counts.Rejected.Add(1)
	attempts := c.tries.add(j.event.ID)
	if r.Class != attempt.Rejected || c.cfg.policy().IsLast(attempts) {
		if p, ok := errors.AsType[*attempt.PanicError](r); ok {
			c.cfg.Logger.Error("handler panicked", "event", j.event.ID, "stack", string(p.Stack))
		}
		return r, 0
	}
	delay = backoff(attempts)
	c.cfg.Logger.Warn("event rejected: its key waits", "topic", j.event.Topic, "key", c.attempts.SafeKey(&j.event), "event", j.event.ID,
		"attempts", attempts, "retry_in", delay.Round(time.Millisecond), "error", attempt.Conceal(r, &j.event))
	return nil, delay
}

// hindered is for a try that failed for reasons that are not the event's.
func (c *Consumer) hindered(j *job, began time.Time, err error) time.Duration {
	c.attempts.Counts.Hindered.Add(1)
	switch {
	case errclass.IsUnavailable(err): // the handler's word on something else than the database
		j.Hindered++
		if j.Hindered&(j.Hindered-1) == 0 { // the first, second, fourth … time
			c.cfg.Logger.Warn("event waits for what its handler needs", "topic", j.event.Topic, "key", c.attempts.SafeKey(&j.event), "event", j.event.ID,
				"error", attempt.Conceal(err, &j.event))
		}
		return max(errclass.RetryDelay(err), min(backoff(j.Hindered), longestWait))
	case c.attempts.DB.Classify(err) == inboxdb.Busy:
		return j.ConflictWait()
	}
	return c.database.Fail(began, errors.New(attempt.Conceal(err, &j.event)))
}

// longestWait bounds the wait for what a handler needs.
const longestWait = 10 * time.Second

// tries counts rejections by event, so that they survive a message that was handed
// back and came again. They do not survive the process.
type tries struct {
	mu sync.Mutex
	of map[string]int
}

// mostTries bounds what is remembered of events that went to another consumer.
const mostTries = 10_000

func (t *tries) get(id string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.of[id]
}

func (t *tries) add(id string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.of) >= mostTries && t.of[id] == 0 {
		for any := range t.of {
			delete(t.of, any)
			break
		}
	}
	t.of[id]++
	return t.of[id]
}

func (t *tries) forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.of, id)
}
