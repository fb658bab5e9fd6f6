package erase

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/receive/rebuilding"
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

func (s *search) take(pair Key, e operate.Event) {
	row, _ := strconv.ParseInt(e.Row, 10, 64) // only a consumer's rows are used, which have numbers
	s.matches[pair], s.matched[pair] = append(s.matches[pair], match{row, e.At}), true
	s.found++
}

// matchReceived goes by each event's topic at its producer, or else at the broker.
func (s *search) matchReceived(ctx context.Context, events []operate.Event) error {
	for len(events) > 0 {
		refs := consume.LeadingRefs(events, loadedEvents, loadedBytes)
		contents, err := s.outbox.Contents(ctx, refs)
		if err != nil {
			return err
		}
		for _, e := range events[:len(refs)] {
			s.matchOne(e, consume.TopicsOf(contents[e.Ref].Headers))
		}
		events = events[len(refs):]
	}
	return nil
}

func (s *search) matchOne(e operate.Event, t consume.Topics) {
	topic, named := cmp.Or(t.Outbox, t.Broker), s.keys.topics[e.Key]
	pair, isNamed := s.exactPair(topic, e.Key)
	mayMean := func(name string) bool { return rebuilding.MayMean(name, t.Outbox, t.Broker) }
	hasNoTopic := topic == "" || t.Outbox == "" && t.IsQueue // a queue can have the events of any topic
	switch {
	case isNamed:
	case topic != "" && rebuilding.IsKept(s.keys.KeepTopics, topic):
		return
	case hasNoTopic && s.keys.AnyTopic:
		pair = Key{named[0], e.Key}
		for _, name := range named {
			s.matched[Key{name, e.Key}] = true
		}
		if topic != "" {
			s.unnamed[reading{s.place.Label, Key{topic, e.Key}}] = true
		}
	case slices.ContainsFunc(named, mayMean):
		s.unsure++
		s.doubted[topic] = true
		return
	default:
		s.elsewhere[e.Key] = s.place.Label + ": " + strconv.Quote(topic)
		return
	}
	s.take(pair, e)
	if pair.Topic != "" && t.Broker != "" {
		s.renamed[Key{t.Broker, e.Key}] = true
	}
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
