package nats

import (
	"crypto/rand"
	"encoding/json"
	"strconv"
	"time"
)

const (
	// The server stages each batch in a store of its own, on disk for a stream with one
	// replica. That pays only for a long run of events, and only while too few keys are in
	// flight to keep the server busy. A batch needs minBatchEvents for each key in flight.
	minBatchEvents = 64
	maxBatchKeys   = 2
	// From farRoundTrip on, even a short batch saves more than it costs, and the relay gives a key
	// too few events for minBatchEvents. Batches are then sent for farBatchKeys keys, or for one
	// in each farKeyWait of the round trip. More keys than that keep the server busy without them.
	farRoundTrip   = 2 * time.Millisecond
	farKeyWait     = 300 * time.Microsecond
	farBatchKeys   = 32
	farBatchEvents = 8
	// maxOpenBatches leaves other clients a share of the 50 that a stream stages by default.
	maxOpenBatches = 16
	// maxBatchEvents is the server's default limit.
	maxBatchEvents = 1000
	// maxBatchBytes limits the payloads of a batch, because acks wait while it is written.
	maxBatchBytes = 1 << 20
	// takerLifetime is how long batches to a distant server begin without a single event before them,
	// which would double their round trips. maxTakers limits the subjects for which they do.
	takerLifetime = time.Second
	maxTakers     = 256
	// batchSuffix ends the reply subject of a batch, so that an answer to the batch is
	// never taken for the answer to its first event.
	batchSuffix = "-batch"
)

// batch is an atomic batch in flight: consecutive events of one key and subject. Only its
// first event has the state sent, so a timeout or a lost connection fails that event and
// holds the others. Each event has a slot.
type batch struct {
	id     string
	stream streamID
	size   int
	leads  bool // no answer to a single event of its key has preceded it
}

// pubAck is a stream's answer to a message or a batch.
type pubAck struct {
	streamID
	Error     *apiError `json:"error"`
	Duplicate bool      `json:"duplicate"`
	Batch     string    `json:"batch"`
	Count     int       `json:"count"`
}

// storedBy reports whether an answer confirms the whole batch. A plain ack does not: it
// comes from a server that knows no batches, and covers only the last event.
func (b batch) storedBy(answer []byte) bool {
	var ack pubAck
	return json.Unmarshal(answer, &ack) == nil && ack.Error == nil && ack.Batch == b.id && ack.Count == b.size
}

// batcher sends the atomic batches of one connection. It is guarded by acks.mu.
type batcher struct {
	link     *link
	policy   *batchPolicy
	slots    chan struct{} // the broker's
	borrowed int           // slots that batches hold beyond those of their first events
	open     int           // batches in flight
	message  message
	// lately has the subjects of busy keys for which a stream has just accepted an event.
	lately map[string]taker
}

// taker is the stream that has accepted an event of a subject.
type taker struct {
	stream streamID
	at     time.Time
}

// batchLimits returns for how many keys in flight batches pay, and from how many events on.
func batchLimits(roundTrip time.Duration, keys int) (mostKeys, leastEvents int) {
	if roundTrip < farRoundTrip {
		return maxBatchKeys, minBatchEvents * keys
	}
	return max(farBatchKeys, int(roundTrip/farKeyWait)), farBatchEvents
}

// follow sends the events that follow an accepted event as a batch, and reports whether it
// did. The answer to that event names the stream and shows that it takes the subject.
func (t *batcher) follow(c *call, accepted int32, answer []byte, roundTrip time.Duration) bool {
	if c.state[c.heads[len(c.heads)-1]].Load() == unsent { // more keys are about to be sent
		return false
	}
	first, subject := c.chains.Next(accepted), c.events[accepted].Destination
	if !t.pays(c, first, 0, roundTrip) || c.events[first].Destination != subject {
		return false
	}
	// A duplicate is usually followed by more, and a batch with a duplicate is refused.
	var ack pubAck
	if json.Unmarshal(answer, &ack) != nil || ack.Duplicate {
		return false
	}
	if t.lately == nil || len(t.lately) == maxTakers {
		t.lately = make(map[string]taker)
	}
	t.lately[subject] = taker{ack.streamID, time.Now()}
	return t.start(c, first, batch{stream: ack.streamID})
}

// lead sends the events of a key as a batch from the first one on, and reports whether it did.
// moreKeys are about to be sent.
func (t *batcher) lead(c *call, first int32, moreKeys int, roundTrip time.Duration) bool {
	last := t.lately[c.events[first].Destination]
	return time.Since(last.at) < takerLifetime && t.pays(c, first, moreKeys, roundTrip) && t.start(c, first, batch{stream: last.stream, leads: true})
}

// pays reports whether a batch that begins with an event would be better than single messages.
func (t *batcher) pays(c *call, first int32, moreKeys int, roundTrip time.Duration) bool {
	keys := len(t.slots) - t.borrowed + moreKeys
	most, least := batchLimits(roundTrip, keys)
	if keys > most || t.open == maxOpenBatches {
		return false
	}
	return cap(t.slots)-len(t.slots) >= least && batchable(c, first, least) == least
}

// start sends a batch if its stream allows that, and reports whether it did.
func (t *batcher) start(c *call, first int32, b batch) bool {
	if !t.policy.allows(b.stream) {
		return false
	}
	b.id, b.size = rand.Text(), 1+t.borrow(batchable(c, first, maxBatchEvents)-1)
	if c.batches == nil {
		c.batches = make(map[int32]batch)
	}
	c.batches[first] = b
	t.open++
	if err := t.send(c, first, b); err != nil {
		// The server drops the uncommitted batch. Single publishes find the event at fault.
		t.abandon(c, first)
		return false
	}
	return true
}

// batchable counts the events of a key that fit in a batch, from one on and up to limit. They
// need dedup ids, so that the stream refuses a batch that arrives after its retry.
func batchable(c *call, first int32, limit int) int {
	n, bytes := 0, 0
	for i := first; i >= 0 && n < limit; i = c.chains.Next(i) {
		e := &c.events[i]
		bytes += len(e.Payload)
		if bytes > maxBatchBytes || e.DedupID == "" || e.Destination != c.events[first].Destination {
			break
		}
		n++
	}
	return n
}

// borrow takes up to n free slots and returns their number.
func (t *batcher) borrow(n int) int {
	for taken := range n {
		select {
		case t.slots <- struct{}{}:
			t.borrowed++
		default:
			return taken
		}
	}
	return n
}

// send asks for an answer only to the commit. If the server refuses or misses an earlier
// message, the gap in the sequence makes it refuse the commit.
func (t *batcher) send(c *call, first int32, b batch) error {
	fields := []field{{"Nats-Batch-Id", b.id}, {"Nats-Batch-Sequence", ""}}
	reply := ""
	for i, n := first, 1; n <= b.size; i, n = c.chains.Next(i), n+1 {
		fields[1].value = strconv.Itoa(n)
		if n == b.size {
			fields = append(fields, field{"Nats-Batch-Commit", "1"})
			reply = c.reply.prefix + strconv.FormatInt(int64(first), 36) + batchSuffix
		}
		if err := t.message.publish(t.link.nc, &c.events[i], reply, fields...); err != nil {
			return err
		}
	}
	return nil
}

// accept decides the events of a stored batch except the last, which it returns in the
// state sent and with its slot.
func (t *batcher) accept(c *call, first int32) (last int32) {
	last = first
	for range c.batches[first].size - 1 {
		last = c.decide(last, nil)
		c.state[last].Store(sent)
	}
	t.release(c, first)
	return last
}

// abandon forgets the batch that begins with an event, if there is one, and suspends
// batches to its stream. The event keeps its state and its slot.
func (t *batcher) abandon(c *call, first int32) {
	if b, ok := c.batches[first]; ok {
		t.policy.suspend(b.stream)
		t.release(c, first)
	}
}

func (t *batcher) release(c *call, first int32) {
	for range c.batches[first].size - 1 {
		<-t.slots
		t.borrowed--
	}
	delete(c.batches, first)
	t.open--
}
