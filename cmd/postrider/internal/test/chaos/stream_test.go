//go:build linux

package chaos

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// message is one message of the stream.
type message struct {
	seq   uint64
	at    time.Time // by the broker's clock, which is this machine's
	id    string    // by which the writer knows the event
	name  string    // the event id on the wire
	topic string
	key   string
	relay string // which one sent it
}

func (m message) String() string {
	return fmt.Sprintf("message %d at %s: event %s, topic %s, key %q, by %s", m.seq, m.at.UTC().Format("15:04:05.000"), m.id, m.topic, m.key, m.relay)
}

// read returns the whole stream.
func (s *stage) read() []message { return s.readAfter(0) }

// follow is read for a caller that polls. It asks only for the messages that it has not seen yet,
// because reading all of them again would starve the relays.
func (s *stage) follow() []message {
	var seen uint64
	if n := len(s.followed); n > 0 {
		seen = s.followed[n-1].seq
	}
	s.followed = append(s.followed, s.readAfter(seen)...)
	return s.followed
}

func (s *stage) readAfter(seq uint64) (all []message) {
	s.Helper()
	s.withStream(func(ctx context.Context, js jetstream.JetStream) error {
		stream, err := js.Stream(ctx, streamName)
		if err != nil {
			return err
		}
		last := stream.CachedInfo().State.LastSeq
		if last <= seq {
			return nil
		}
		consumer, err := js.OrderedConsumer(ctx, streamName, jetstream.OrderedConsumerConfig{
			HeadersOnly: true, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: seq + 1,
			InactiveThreshold: 10 * time.Second, // the server limits the number of consumers
		})
		if err != nil {
			return err
		}
		// Not consumer.Next, which makes a new consumer on the server for each message.
		messages, err := consumer.Messages()
		if err != nil {
			return err
		}
		defer messages.Stop()
		for {
			m, err := messages.Next(jetstream.NextMaxWait(patience)) // for each: there may be a million
			if err != nil {
				return fmt.Errorf("after %d of %d messages: %w", len(all), last, err)
			}
			meta, err := m.Metadata()
			if err != nil {
				return err
			}
			h := m.Headers()
			all = append(all, message{
				seq: meta.Sequence.Stream, at: meta.Timestamp, name: h.Get("ce-id"), id: cmp.Or(h.Get("written"), h.Get("ce-id")),
				topic: m.Subject(), key: h.Get("ce-subject"), relay: h.Get("relay"),
			})
			if meta.Sequence.Stream >= last {
				return nil
			}
		}
	})
	return all
}

// streamed is the number of messages in the stream.
func (s *stage) streamed() (n int) {
	s.Helper()
	s.withStream(func(ctx context.Context, js jetstream.JetStream) error {
		stream, err := js.Stream(ctx, streamName)
		if err != nil {
			return err
		}
		n = int(stream.CachedInfo().State.LastSeq)
		return nil
	})
	return n
}
