package consume

import (
	"context"
	"log/slog"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
)

// sizedTable has only a number of events.
type sizedTable struct {
	dbapi.Intake
	events int
}

func (s *sizedTable) Backlog(_ context.Context, limit int) (int, error) {
	return min(s.events, limit), nil
}

func TestReader_IsFullOnlyWhileItHasNoRoom(t *testing.T) {
	table := &sizedTable{}
	r := &Reader{backlog: &backlog{database: &database{Config: &Config{Table: table, MaxBacklog: 100, Logger: slog.New(slog.DiscardHandler)}}}}
	for _, table.events = range []int{0, 99, 100, 1000, 99} {
		if testutil.Must(t, r.backlog.count(t.Context())); r.Full() != (table.events >= 100) {
			t.Errorf("with %d events, Full is %v", table.events, r.Full())
		}
	}
}

// topicTable has only the number of events of each topic.
type topicTable struct {
	dbapi.Intake
	events  map[string]int
	counted int // the rows that all counts have read
}

func (s *topicTable) Backlog(_ context.Context, limit int) (events int, _ error) {
	for _, n := range s.events {
		events = min(events+n, limit)
	}
	s.counted += events
	return events, nil
}

func (s *topicTable) TopicBacklog(_ context.Context, topic string, limit int) (int, error) {
	s.counted += min(s.events[topic], limit)
	return min(s.events[topic], limit), nil
}

func TestBacklog_AHandlerThatIsDownStopsNoOtherBeforeMaxStored(t *testing.T) {
	a, b := naming.CopyTopic(Topic, "a"), naming.CopyTopic(Topic, "b")
	for name, c := range map[string]struct {
		growing []string
		want    int
	}{
		"the first is down": {[]string{a}, 10_000},
		"the last is down":  {[]string{b}, 10_000},
		"both are down":     {[]string{a, b}, 100},
		"nothing is split":  {[]string{Topic}, 100},
	} {
		table := &topicTable{events: map[string]int{}}
		room := &backlog{database: &database{Config: &Config{
			Table: table, Handlers: "a b", MaxBacklog: 100, MaxStored: 10_000, Logger: slog.New(slog.DiscardHandler),
		}}}
		read := 0
		for testutil.Must(t, room.count(t.Context())); room.credit > 0 && read <= c.want; testutil.Must(t, room.count(t.Context())) {
			for _, topic := range c.growing {
				table.events[topic] += room.credit
			}
			read += room.credit
			room.take(room.credit)
		}
		if read != c.want || !room.full.Load() || table.counted > 30*read {
			t.Errorf("%s: %d messages are read, want %d; full %v, %d rows counted", name, read, c.want, room.full.Load(), table.counted)
		}
		clear(table.events)
		if testutil.Must(t, room.count(t.Context())); room.credit <= 0 || room.full.Load() {
			t.Errorf("%s: the reading does not resume", name)
		}
	}
}
