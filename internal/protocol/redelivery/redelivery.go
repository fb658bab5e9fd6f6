// Package redelivery keeps a consumer from using up a delivery limit that it cannot read.
//
// A server counts a failed delivery for every message that a client held when its connection
// broke, and removes a message at its limit. A client that prefetches therefore wears out
// healthy messages, a thousand at a time. So it begins each connection with one message, and
// looks at that message's count:
//
//   - With few failed deliveries, the client prefetches as usual. The messages behind this one
//     have failed no more often.
//   - Otherwise the client takes no other message until this one is acknowledged.
//   - If a message near the limit is lost again, the client connects no more.
//
// A message that is taken alone holds up all keys while its handler fails. That is why one or two
// failed deliveries are tolerated, and why a queue that is known to have no limit needs no [Guard].
//
// RabbitMQ's client follows only the last rule. A quorum queue puts a message that returns alone
// behind others that have returned before, so taking one at a time would break the order.
package redelivery

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
)

// margin is how many failed deliveries make a message worn, and how many it must have left.
const margin = 3

// Option names the setting with which a user vouches for a queue, in Go and in a URL.
const Option = "DeliveryLimitLifted (delivery_limit_lifted=true)"

// Guard belongs to one client, and outlives its connections. It is safe for concurrent use.
type Guard struct {
	warn sync.Once
	// nearLimit counts the messages that arrived near the limit and were not acknowledged.
	nearLimit atomic.Int64
}

// Limit is what a client assumes of its server.
type Limit struct {
	// Default is the server's default limit, or 0 if it has none.
	Default int
	// Remedy says how to lift the limit.
	Remedy string
}

// Hint says how to do without the precautions.
func (l Limit) Hint() string { return l.Remedy + ", and then set " + Option }

// IsNear reports whether a message has few deliveries left. One beyond the default has shown that
// the limit is another.
func (l Limit) IsNear(failed int) bool { return l.Default-margin <= failed && failed <= l.Default }

// Exhausted returns the error of a client that connects no more. The hint is a part of the text,
// because a consumer logs a hint only at the start of an outage.
func (l Limit) Exhausted() error {
	return fmt.Errorf("a message is near the server's default limit of %d deliveries, so this process takes no more (hint: %s)", l.Default, l.Hint())
}

// Arrive is told how often the delivery of a message has failed before. If the message must stay
// the only one in hand, it returns a function to call after its acknowledgement, and otherwise nil.
func (g *Guard) Arrive(log *slog.Logger, limit Limit, failed int) (acknowledged func()) {
	if failed < margin {
		return nil
	}
	g.warn.Do(func() {
		log.Warn("messages that keep coming back are taken one at a time, because the queue's delivery limit is unknown", "hint", limit.Hint())
	})
	if !limit.IsNear(failed) {
		return func() {}
	}
	g.nearLimit.Add(1)
	return func() { g.nearLimit.Add(-1) }
}

// Check returns an error if a new connection could use up a message's last deliveries.
func (g *Guard) Check(limit Limit) error {
	if g.nearLimit.Load() > 0 {
		return limit.Exhausted()
	}
	return nil
}
