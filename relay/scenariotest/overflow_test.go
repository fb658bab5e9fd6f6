package scenariotest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// queueServer has one subscriber that reads nothing. It drops what exceeds the room in that subscriber's
// queue, and publishes its count 10 s later.
type queueServer struct {
	room, dropped atomic.Int64
}

func (*queueServer) Close(context.Context) error              { return nil }
func (s *queueServer) Dropped(context.Context) (int64, error) { return s.dropped.Load(), nil }

func (s *queueServer) Publish(_ context.Context, events []relay.Event) []error {
	time.Sleep(time.Millisecond)
	if s.room.Add(-int64(len(events))) < 0 {
		time.AfterFunc(10*time.Second, func() { s.dropped.Add(1) })
	}
	return make([]error, len(events))
}

func newOverflowWorld(t *testing.T, room int64) (*logWorld, func() *relay.Relay) {
	w, server := newLogWorld(t, memory.Config{}), &queueServer{}
	server.room.Store(room)
	server.dropped.Store(17)
	return w, func() *relay.Relay {
		return w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Brokers["default"] = w.db.Connect(), server })
	}
}

func TestOverflow_OnlyDropsDuringABacklogAreAGap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		room    int64
		backlog int // in tens of events
		gap     bool
	}{
		"a full queue":         {room: 1000, backlog: 120, gap: true},
		"a long queue":         {room: 5000, backlog: 120},
		"an abandoned session": {room: 0, backlog: 90},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, newRelay := newOverflowWorld(t, c.room)
				w.write("orders", c.backlog, time.Millisecond)
				began := time.Now()
				w.start(newRelay())
				time.Sleep(time.Minute)
				gaps := w.gaps()
				if (len(gaps) > 0) != c.gap {
					t.Fatalf("gaps %+v", gaps)
				}
				if c.gap {
					g := gaps[0]
					if first := w.db.Delivered()[0].At; g.From.Before(began) || g.From.After(first) || !strings.Contains(g.Hint(), `--topic orders`) || !strings.Contains(g.Hint(), "--rate 50") {
						t.Errorf("the gap is %+v, the first delivery was at %v, and the hint is %s", g, first, g.Hint())
					}
					_, err := operate.New(w.db.OperatorBackend(), false).Acknowledge(t.Context(), "default", operate.Actor{Name: "me"})
					testutil.Must(t, err)
				}
				w.write("orders", 120, 100*time.Millisecond)
				if time.Sleep(time.Minute); len(w.gaps()) > 0 {
					t.Errorf("gaps %+v while the relay keeps up", w.gaps())
				}
			})
		})
	}
}

func TestOverflow_ADrainWaitsForTheCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, newRelay := newOverflowWorld(t, 2300)
		for run, c := range []struct {
			backlog int
			fails   bool
		}{{120, false}, {120, true}, {1, false}} {
			w.write("orders", c.backlog, time.Millisecond)
			if _, err := newRelay().Drain(t.Context()); (err != nil) != c.fails {
				t.Errorf("run %d: %v", run, err)
			}
			time.Sleep(time.Minute)
		}
	})
}

// uncountedServer does not answer the first question for its count.
type uncountedServer struct {
	queueServer
	err   error
	asked atomic.Bool
}

func (s *uncountedServer) Dropped(context.Context) (int64, error) {
	if s.asked.Swap(true) {
		return 0, nil
	}
	return 0, s.err
}

func TestOverflow_ABacklogWithoutACountWarnsOnce(t *testing.T) {
	t.Parallel()
	for err, warnings := range map[error]int{errors.New("not permitted"): 1, errors.ErrUnsupported: 0} {
		synctest.Test(t, func(t *testing.T) {
			var log testutil.Buffer
			w := newLogWorld(t, memory.Config{})
			w.write("orders", 120, time.Millisecond)
			w.start(w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Brokers["default"], c.Logger = w.db.Connect(), &uncountedServer{err: err}, log.Logger()
			}))
			time.Sleep(2 * time.Minute)
			if n := strings.Count(log.String(), "cannot tell whether a backlog has overflowed"); n != warnings {
				t.Errorf("%v: %d warnings, want %d", err, n, warnings)
			}
		})
	}
}
