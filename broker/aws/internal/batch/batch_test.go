package batch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/aws/internal/spell"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/relay"
)

// service is a FIFO queue as AWS describes it, in memory: each entry of a batch
// fails by itself, and a known de-duplication id is accepted and not kept again.
type service struct {
	*Sender[spell.Message]
	mu    sync.Mutex
	known map[string]bool
	log   []spell.Message
	fail  func() error // of the next entry
}

func newService(fail func() error) *service {
	s := &service{known: map[string]bool{}, fail: fail}
	s.Sender = NewSender(Config[spell.Message]{
		Name: "test", MaxBytes: 256 << 10, Entries: spell.MaxEntries, BatchBytes: 256 << 10, Requests: 16,
		Encode: spell.Encoder(nil), Send: s.send,
	})
	return s
}

func (s *service) Close(context.Context) error {
	s.Sender.Close()
	return nil
}

func (s *service) send(ctx context.Context, _ string, messages []spell.Message) ([]error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	size, groups := 0, map[string]bool{}
	for _, m := range messages {
		size += m.Size
		if groups[m.Group] {
			return nil, errors.New("two events of a group in one batch")
		}
		groups[m.Group] = true
	}
	if len(messages) == 0 || len(messages) > spell.MaxEntries || size > s.MaxBytes {
		return nil, fmt.Errorf("%d entries with %d bytes in one batch", len(messages), size)
	}
	results := make([]error, len(messages))
	for i, m := range messages {
		if results[i] = s.fail(); results[i] == nil && !s.known[m.Dedup] {
			s.known[m.Dedup] = true
			s.log = append(s.log, m)
		}
	}
	return results, nil
}

func (s *service) read(t testing.TB) []brokertest.Received {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]brokertest.Received, len(s.log))
	for i, m := range s.log {
		attributes := map[string]string{}
		for _, a := range m.Attributes {
			attributes[a.Name] = a.Value
		}
		headers, contentType, payload, ok := spell.Read(m.Body, attributes)
		if !ok {
			t.Fatalf("message %s cannot be read", m.Dedup)
		}
		out[i] = brokertest.Received{ID: m.Dedup, Headers: headers, ContentType: contentType, Payload: payload}
	}
	return out
}

// TestSender takes the whole load of the suite, which the emulator would need many
// minutes for.
func TestSender(t *testing.T) {
	brokertest.Run(t, brokertest.Harness{
		New: func(testing.TB) *brokertest.Target {
			s := newService(func() error { return nil })
			return &brokertest.Target{Broker: s, Destination: "queue", Read: s.read}
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, Dedup: true, Tombstones: true, MaxBytes: 256 << 10},
	})
}

// TestSender_OrderWhateverFails: a fifth of all entries fails, anywhere in a batch,
// until each of 20,000 events is accepted.
func TestSender_OrderWhateverFails(t *testing.T) {
	t.Parallel()
	s := newService(func() error {
		if rand.IntN(5) == 0 {
			return errors.New("internal error")
		}
		return nil
	})
	var pending []relay.Event
	for i := range 20_000 {
		id := fmt.Sprint(i)
		pending = append(pending, relay.Event{Identity: id, DedupID: id, Key: fmt.Sprint("key-", i%200)})
	}
	for len(pending) > 0 {
		var left []relay.Event
		for i, err := range s.Publish(t.Context(), pending) {
			if err != nil {
				left = append(left, pending[i])
			}
		}
		pending = left
	}
	last := map[string]int{}
	for _, m := range s.log {
		var i int
		if _, err := fmt.Sscan(m.Dedup, &i); err != nil {
			t.Fatal(err)
		}
		if before, ok := last[m.Group]; ok && i != before+200 || !ok && i >= 200 {
			t.Fatalf("%s: event %d after %d", m.Group, i, before)
		}
		last[m.Group] = i
	}
	if len(s.log) != 20_000 {
		t.Errorf("%d events arrived", len(s.log))
	}
}

// TestSender_StopsWhenUnavailable: what is refused for the relay's own login is
// asked once for each request on its way, not once for each batch.
func TestSender_StopsWhenUnavailable(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	requests := 0
	s := newService(nil)
	s.Requests, s.Send = 2, func(context.Context, string, []spell.Message) ([]error, error) {
		mu.Lock()
		defer mu.Unlock()
		requests++
		return nil, relay.Unavailable(errors.New("expired"))
	}
	events := make([]relay.Event, 1000)
	for i, err := range s.Publish(t.Context(), events) {
		if !relay.IsUnavailable(err) {
			t.Fatalf("event %d: %v", i, err)
		}
	}
	if requests > 2 {
		t.Errorf("%d requests to a service that refuses the login", requests)
	}
}

// keyed returns three events for each key, ordered by their position in the key.
func keyed(keys int) []relay.Event {
	events := make([]relay.Event, 3*keys)
	for i := range events {
		events[i] = relay.Event{Identity: fmt.Sprint(i), DedupID: fmt.Sprint(i), Key: fmt.Sprint(i % keys)}
	}
	return events
}

var errThrottled = relay.Unavailable(errors.New("throttled"))

func TestSender_AThrottledEntryHoldsOnlyItsKey(t *testing.T) {
	t.Parallel()
	const keys = 2000
	for _, every := range []int{keys, 100, 2} {
		s := newService(nil)
		s.Send = func(_ context.Context, _ string, messages []spell.Message) ([]error, error) {
			return InOrder(len(messages), messages, func(m spell.Message) error {
				if key, _ := strconv.Atoi(m.Group); key%every == 0 {
					return errThrottled
				}
				return nil
			})
		}
		for i, err := range s.Publish(t.Context(), keyed(keys)) {
			var want error
			if i%every == 0 {
				want = []error{errThrottled, relay.ErrHeld, relay.ErrHeld}[i/keys]
			}
			if !errors.Is(err, want) {
				t.Fatalf("one key in %d throttled: event %d: %v, want %v", every, i, err, want)
			}
		}
	}
}

func TestSender_AThrottledRequestFailsOnlyItsEntries(t *testing.T) {
	t.Parallel()
	const keys = 2000
	s := newService(nil)
	s.Send = func(_ context.Context, _ string, messages []spell.Message) ([]error, error) {
		if messages[0].Dedup == "0" {
			return nil, errThrottled
		}
		return make([]error, len(messages)), nil
	}
	for i, err := range s.Publish(t.Context(), keyed(keys)) {
		if failed := i%keys < s.Entries; failed != (err != nil) {
			t.Fatalf("event %d: %v, want only the keys of the first request to fail", i, err)
		}
	}
}

func TestSender_AServiceThatFailsEveryEntryGetsFewRequests(t *testing.T) {
	t.Parallel()
	const keys = 2000
	for _, failure := range []error{errThrottled, errors.New("internal error")} {
		tried := 0
		s := newService(func() error { tried++; return failure })
		errs := s.Publish(t.Context(), keyed(keys))
		if tried != s.Requests*s.Entries {
			t.Errorf("%v: %d entries were sent, want %d requests", failure, tried, s.Requests)
		}
		for i, err := range errs {
			want := relay.ErrHeld
			if i < tried {
				want = failure
			} else if i < keys {
				want = relay.ErrNotSent
			}
			if !errors.Is(err, want) {
				t.Fatalf("event %d: %v, want %v", i, err, want)
			}
		}
	}
}

// A route can make the destination from the key or a header, so one call has events for many.
func TestSender_SendsEachEventToItsOwnDestination(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	got := map[string][]string{}
	s := NewSender(Config[string]{
		Name: "test", MaxBytes: 100, Entries: 10, BatchBytes: 100, Requests: 4,
		Encode: func(e *relay.Event) (string, int, error) { return e.Identity, 1, nil },
		Send: func(_ context.Context, destination string, ids []string) ([]error, error) {
			mu.Lock()
			defer mu.Unlock()
			for _, id := range ids {
				got[id] = append(got[id], destination)
			}
			return make([]error, len(ids)), nil
		},
	})
	var events []relay.Event
	for i := range 100 {
		events = append(events, relay.Event{Identity: strconv.Itoa(i), Key: fmt.Sprint("key-", i%20), Destination: fmt.Sprint("queue-", i%3)})
	}
	for i, err := range s.Publish(t.Context(), events) {
		e := events[i]
		if err != nil || !slices.Equal(got[e.Identity], []string{e.Destination}) {
			t.Fatalf("event %s for %s went to %q: %v", e.Identity, e.Destination, got[e.Identity], err)
		}
	}
}
