package erase

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

const (
	// The database searches for each of up to fewKeys. For more, reading all heads once is cheaper.
	fewKeys    = 4
	pageEvents = 2000
	// namedRows is how many rows one filter may name.
	namedRows = 1000
	// A consumer's headers come with their payloads, so only some are loaded together.
	loadedEvents, loadedBytes = 25, 4 << 20
)

// search finds the events of all keys in one state of a place.
type search struct {
	*Erasure
	place  Place
	outbox operate.Outbox
	state  operate.State

	matches       map[Key][]match // by the pair that selects them
	found, unsure int64
}

// match is an event that a pair selects.
type match struct {
	row int64
	at  time.Time
}

func (s *search) run(ctx context.Context) error {
	if len(s.keys.topics) > fewKeys {
		return s.read(ctx, operate.Filter{})
	}
	for key, topics := range s.keys.topics {
		f := operate.Filter{Key: key}
		if len(topics) == 1 && !s.place.IsConsumer {
			f.Topic = topics[0]
		}
		if err := s.read(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) read(ctx context.Context, f operate.Filter) error {
	for cursor := ""; ; {
		events, next, err := s.outbox.Events(ctx, s.state, f, cursor, pageEvents)
		if err != nil {
			return err
		}
		events = slices.DeleteFunc(events, func(e operate.Event) bool { return s.keys.topics[e.Key] == nil })
		if s.place.IsConsumer {
			err = s.matchReceived(ctx, events)
		} else {
			s.matchWritten(events)
		}
		if cursor = next; err != nil || cursor == "" {
			return err
		}
	}
}

func (s *search) matchWritten(events []operate.Event) {
	for _, e := range events {
		if pair, ok := s.exactPair(e.Topic, e.Key); ok {
			s.take(pair, e)
		}
	}
}

func (s *search) exactPair(topic, key string) (Key, bool) {
	for _, pair := range []Key{{topic, key}, {Key: key}} {
		if s.keys.has[pair] {
			return pair, true
		}
	}
	return Key{}, false
}

func (s *search) take(pair Key, e operate.Event) {
	row, _ := strconv.ParseInt(e.Row, 10, 64) // only a consumer's rows are used, which have numbers
	s.matches[pair], s.matched[pair] = append(s.matches[pair], match{row, e.At}), true
	s.found++
}

// matchReceived goes by the topic from which a consumer has read each event.
func (s *search) matchReceived(ctx context.Context, events []operate.Event) error {
	for len(events) > 0 {
		refs := loadable(events)
		contents, err := s.outbox.Contents(ctx, refs)
		if err != nil {
			return err
		}
		for _, e := range events[:len(refs)] {
			received, isQueue := consume.OriginalTopic(contents[e.Ref].Headers)
			s.matchOne(e, received, isQueue)
		}
		events = events[len(refs):]
	}
	return nil
}

func loadable(events []operate.Event) (refs []operate.Ref) {
	var bytes int64
	for _, e := range events[:min(len(events), loadedEvents)] {
		if bytes += e.Bytes; bytes > loadedBytes && len(refs) > 0 {
			break
		}
		refs = append(refs, e.Ref)
	}
	return refs
}

func (s *search) matchOne(e operate.Event, received string, isQueue bool) {
	pair, named := s.exactPair(received, e.Key)
	if !named {
		pair, named = s.pairAfterPrefix(received, e.Key)
	}
	switch unknown := received == "" || isQueue; { // a queue can have the events of any topic
	case named:
		s.noteReading(pair, received)
	case unknown:
		pair = Key{s.keys.topics[e.Key][0], e.Key}
		for _, topic := range s.keys.topics[e.Key] {
			s.matched[Key{topic, e.Key}] = true
		}
		if !s.keys.AnyTopic {
			s.unsure++
			return
		}
		s.unnamed[reading{s.place.Label, Key{received, e.Key}}] = true
	default:
		s.otherTopics[s.place.Label+": "+strconv.Quote(received)] = true
		return
	}
	s.take(pair, e)
	if pair.Topic != "" {
		s.renamed[Key{cmp.Or(received, pair.Topic), e.Key}] = true
	}
}

// pairAfterPrefix finds a pair whose topic a route has given a prefix. That is a guess, so it does
// not apply to a pair whose name at the consumer is given too.
func (s *search) pairAfterPrefix(received, key string) (Key, bool) {
	for _, topic := range s.keys.topics[key] {
		if pair := (Key{topic, key}); strings.HasSuffix(received, "."+topic) && !s.keys.isSuperseded(pair) {
			return pair, true
		}
	}
	return Key{}, false
}

// noteReading notices a pair that fits two topics of the consumer, of which one has somebody else's events.
func (s *search) noteReading(pair Key, received string) {
	if pair.Topic == "" {
		return
	}
	r := reading{s.place.Label, pair}
	if other, seen := s.readings[r]; seen && other != received {
		s.ambiguous = relay.Hint(fmt.Errorf("%s has a key of topic %q in both %q and %q; nothing was changed", r.place, pair.Topic, other, received),
			"name the key with the consumer's whole name for its topic too; if that has no prefix, erase its events with cancel and prune")
	}
	s.readings[r] = received
}

// filters select what was found, with one or more for each key.
func (s *search) filters() (filters []operate.Filter) {
	for _, pair := range s.keys.list {
		matches := s.matches[pair]
		switch {
		case len(matches) == 0:
		case s.place.IsConsumer: // only the rows tell its topics apart
			for some := range slices.Chunk(matches, namedRows) {
				f := operate.Filter{Key: pair.Key}
				for _, m := range some {
					f.Rows = append(f.Rows, m.row)
				}
				filters = append(filters, f)
			}
		case s.state == operate.Delivered && !s.place.IsAdopted: // the history is ordered by time, and has no index of keys
			since, until := periodOf(matches)
			filters = append(filters, operate.Filter{Topic: pair.Topic, Key: pair.Key, Since: since, Until: until})
		default:
			filters = append(filters, operate.Filter{Topic: pair.Topic, Key: pair.Key})
		}
	}
	return filters
}

// periodOf has a margin, because a filter's end is not included, and SQLite counts milliseconds.
func periodOf(matches []match) (since, until time.Time) {
	byTime := func(a, b match) int { return a.at.Compare(b.at) }
	return slices.MinFunc(matches, byTime).at.Add(-time.Millisecond), slices.MaxFunc(matches, byTime).at.Add(time.Millisecond)
}
