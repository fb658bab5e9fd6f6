package mqtt

import (
	"context"
	"sync/atomic"
	"time"
)

// trialTime is for how long a connection sends one event at a time after one that
// the server ended for a packet's sake. The relay sends what failed again within
// seconds; if the culprit comes later, the next connection is a trial again.
const trialTime = time.Minute

// trial finds the event for which a server ends the connection. While it lasts
// there is one event on its way, so that the blame cannot fall on another.
// An event that causes another such disconnect in that time fails permanently.
type trial struct {
	until time.Time // zero: there is none
	turn  chan struct{}
	spoil atomic.Bool // an event was given up without an answer: it may still be on its way
}

func (t *trial) begin() {
	t.until = time.Now().Add(trialTime)
	t.turn = make(chan struct{}, 1)
}

func (t *trial) on() bool { return !t.spoil.Load() && time.Now().Before(t.until) }

// enter waits for the caller's turn, or until ctx is done.
func (t *trial) enter(ctx context.Context) (leave func()) {
	if t.on() {
		select {
		case t.turn <- struct{}{}:
			return func() { <-t.turn }
		case <-ctx.Done():
		}
	}
	return func() {}
}

// blames reports whether a server that ends a connection with this code says that
// a packet was at fault.
func blames(code byte) bool {
	switch code {
	case codeMalformed, codeProtocolError, codeBadTopic, codePacketTooLarge, codeBadPayloadFormat:
		return true
	}
	return false
}
