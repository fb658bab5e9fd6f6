package nats

import "time"

// InspectStream reports whether a connected broker finds batches to a stream safe.
func (b *Broker) InspectStream(domain, name string) (bool, error) {
	return b.link.Load().acks.batcher.policy.inspect(streamID{domain, name})
}

// AssumeBatches makes a connected broker send batches to a stream until one fails. The server
// then counts as local, however busy the machine is.
func (b *Broker) AssumeBatches(name string) {
	b.link.Load().acks.roundTrip.Note(time.Microsecond)
	b.link.Load().acks.batcher.policy.record(streamID{Name: name}, true, time.Hour)
}

// AssumeDistantBatches is AssumeBatches for a distant server that has just accepted an event of a subject.
func (b *Broker) AssumeDistantBatches(name, subject string) {
	a := &b.link.Load().acks
	a.mu.Lock()
	defer a.mu.Unlock()
	a.roundTrip.Forget()
	a.roundTrip.Note(farRoundTrip)
	a.batcher.policy.record(streamID{Name: name}, true, time.Hour)
	a.batcher.lately = map[string]taker{subject: {streamID{Name: name}, time.Now().Add(time.Hour)}}
}

// RoundTrip returns how far away a connected broker takes its streams to be, or 0.
func (b *Broker) RoundTrip() time.Duration { return b.link.Load().acks.roundTrip.Get() }

// Pending returns the number of slots in use.
func (b *Broker) Pending() int { return len(b.slots) }
