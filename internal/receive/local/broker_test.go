package local

import (
	"context"
	"errors"
	"runtime"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
)

// acceptsAll is a consumer that reads one event from every delivery, and whose attempts all succeed.
type acceptsAll struct {
	event      consumer.Event
	unreadable error
}

func (a acceptsAll) Decode(consumer.Delivery) (consumer.Event, error) { return a.event, a.unreadable }
func (acceptsAll) Slots() chan struct{}                               { return nil }
func (acceptsAll) Check(context.Context) error                        { return nil }
func (acceptsAll) Try(context.Context, consumer.Event) error          { return nil }

func (acceptsAll) TryWithoutTx(context.Context, consumer.Event, func(context.Context) error) error {
	return nil
}

func TestPublish_AcceptsOnlyWhatWasHandled(t *testing.T) {
	errUnreadable := errors.New("unreadable")
	for name, c := range map[string]struct {
		eventType, contentType string
		unreadable, want       error
	}{
		"an event":            {eventType: "placed"},
		"an unreadable event": {eventType: "placed", unreadable: errUnreadable, want: errUnreadable},
		"a job":               {eventType: "bullmq.job", want: errTask},
		"a task":              {eventType: "placed", contentType: "application/vnd.celery.task", want: errTask},
	} {
		var mux consumer.Mux[int]
		mux.Ignore(c.eventType)
		direct := acceptsAll{unreadable: c.unreadable}
		direct.event.Type, direct.event.ContentType = c.eventType, c.contentType
		b := NewBroker(&mux, 1, false)
		b.Attach(direct)
		results := b.Publish(brokerapi.WithRequestTimeout(t.Context(), timeout), make([]driver.Event, 2))
		if !errors.Is(results[0], c.want) || !errors.Is(results[1], errclass.ErrNotSent) {
			t.Errorf("%s: %v, want %v and an unsent event", name, results, c.want)
		}
	}
}

func TestCalls_AHandlerThatEndsItsGoroutineHasFailed(t *testing.T) {
	offer(t, testRunner(t, 1, nil), "a", false, func(context.Context) error {
		runtime.Goexit()
		return nil
	}, errExited)
}
