package mqtt

import (
	"context"

	"github.com/postrider/postrider/relay"
)

const (
	// maxWorkers bounds the goroutines of a call where the server sets no limit to
	// the messages that wait for their acks.
	maxWorkers = 1000
	// maxOnWay bounds the payload bytes of a call that wait for their acks. Large
	// events that go all at once come late all at once; in turns, those that were
	// accepted when the time is up need not be sent again.
	maxOnWay = 4 << 20
)

// workers returns how many keys of a batch may be published at once.
func (l *link) workers(events []relay.Event) int {
	n, bytes := l.window, 0
	for i := range events {
		bytes += len(events[i].Payload)
	}
	if bytes > maxOnWay {
		n = min(n, maxOnWay/(bytes/len(events)))
	}
	return max(n, 1)
}

// send publishes one event and waits for its answer.
func (b *Broker) send(ctx context.Context, l *link, e *relay.Event) error {
	msg, err := b.spell(e)
	if err == nil {
		err = l.fits(msg)
	}
	if err != nil {
		return relay.Permanent(topicError(e, err))
	}
	defer l.trial.enter(ctx)()
	if ctx.Err() != nil {
		return topicError(e, notSent(context.Cause(ctx)))
	}
	ack, err := l.client.Publish(ctx, msg)
	if ack != nil { // the server's word, whatever the client makes of it
		l.silent.Store(0)
		return b.answer(e, ack)
	}
	return b.noAnswer(ctx, l, e, err)
}
