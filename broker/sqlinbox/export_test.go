package sqlinbox

import (
	"context"
	"runtime"

	"github.com/postrider/postrider/relay"
)

// PublishTogether makes a call for each event, so that they form one pipeline in this order. The
// broker must have applied an event on a distant server. Later calls must carry no request timeout.
func (b *Broker) PublishTogether(ctx context.Context, events []relay.Event) []chan error {
	results := make([]chan error, len(events))
	call := func(i int) {
		results[i] = make(chan error, 1)
		go func() { results[i] <- b.Publish(ctx, events[i:i+1])[0] }()
	}
	defer b.holdTurns()()
	b.pipelines.depth.extra, b.pipelines.waiting = maxDepth-1, make(chan *request, len(events)-1)
	for i := 1; i < len(events); i++ {
		for call(i); len(b.pipelines.waiting) < i; {
			runtime.Gosched()
		}
	}
	call(0)
	return results
}

// AwaitPipelines returns when no connection is in use.
func (b *Broker) AwaitPipelines() { b.holdTurns()() }

func (b *Broker) holdTurns() (release func()) {
	for range cap(b.turns) {
		b.turns <- struct{}{}
	}
	return func() {
		for range cap(b.turns) {
			<-b.turns
		}
	}
}
