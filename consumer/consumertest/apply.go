//go:build unix

package consumertest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

var applyCases = []testCase{
	{"each event is applied once and in order within its key", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		sent := s.sendMany(t, "e", 200, 7)
		s.start(t, l, note)
		l.expect(t, h, sent)
	}},
	{"an event that fails holds back its key and no other", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		s.send(t, event("bad", "bad1"), event("good", "good1"), event("bad", "bad2"), event("good", "good2"))
		allowed := make(chan struct{})
		p := s.start(t, l, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			if e.ID == "bad1" {
				select {
				case <-allowed:
				default:
					return errors.New("not yet")
				}
			}
			return note(ctx, tx, e)
		})
		eventually(t, "the other key goes on", func() bool { return len(l.applied(t)) == 2 && p.Status().Rejected > 0 })
		if got := l.applied(t); !slices.Equal(got, []string{"good1", "good2"}) {
			t.Errorf("applied %v", got)
		}
		close(allowed)
		l.expect(t, h, []string{"bad1", "good1", "bad2", "good2"})
	}},
	{"a poison message is a dead letter with its cause, and its key goes on", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		s.send(t, event("k", "1"), event("k", "2"), event("k", "3"), event("k", "4"))
		s.publish(t, driver.Event{Identity: "x", DedupID: "x", Topic: "t", Destination: s.Destination, ContentType: "text/plain", Payload: []byte("what is this")})
		p := s.start(t, l, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			if err := note(ctx, tx, e); err != nil {
				return err
			}
			switch e.ID {
			case "1":
				return errclass.Permanent(errors.New("no such order"))
			case "2":
				panic("nil map")
			case "3":
				return errors.New("refused for ever")
			}
			return nil
		}, func(c *consumer.Config) { c.MaxAttempts = 1 })
		eventually(t, "four dead letters and one event", func() bool {
			status := p.Status()
			return status.Dead == 4 && status.Applied == 1 && status.InHand == 0
		})
		p.stop(t)
		got := l.column(t, `SELECT class || ' ' || cause || ' ' || convert_from(payload, 'UTF8') FROM inbox_dead ORDER BY identity`)
		want := []string{
			"permanent no such order payload of 1", "panic panic: nil map payload of 2", "rejected refused for ever payload of 3",
			"foreign",
		}
		for i := range want {
			if len(got) != len(want) || !strings.HasPrefix(got[i], want[i]) {
				t.Fatalf("dead letters: %q", got)
			}
		}
		if applied := l.applied(t); !slices.Equal(applied, []string{"4"}) {
			t.Errorf("applied %v", applied)
		}
		// None of them comes again.
		s.send(t, event("k", "5"))
		next := s.start(t, l, note)
		eventually(t, "the next event", func() bool { return next.Status().Applied == 1 })
		if status := next.Status(); status.Dead != 0 {
			t.Errorf("%d dead letters again", status.Dead)
		}
	}},
	{"a handler that takes longer than the broker's patience keeps its message", func(t *testing.T, h Harness) {
		s, l := h.New(t), newLedger(t)
		began, goOn := make(chan struct{}), make(chan struct{})
		slow := func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			began <- struct{}{}
			<-goOn
			return note(ctx, tx, e)
		}
		p := s.start(t, l, slow)
		e, ok := p.client.Client.(consumer.Extender)
		if !ok {
			t.Skip("the broker waits for as long as the client is there")
		}
		other := s.start(t, l, slow)
		holds(t, "no copy comes while its handler runs", func(round string) bool {
			before := p.Status().Received + other.Status().Received
			s.send(t, event("k", round))
			<-began
			xtime.Sleep(t.Context(), 3*e.Patience())
			goOn <- struct{}{}
			eventually(t, "the event is applied", func() bool {
				return slices.Contains(l.applied(t), round) && p.Status().InHand+other.Status().InHand == 0
			})
			return p.Status().Received+other.Status().Received == before+1
		})
	}},
}

// sendMany sends n events over some keys and returns their ids.
func (s *Source) sendMany(t testing.TB, prefix string, n, keys int) []string {
	t.Helper()
	ids := make([]string, 0, n)
	for i := range n {
		ids = append(ids, fmt.Sprintf("%s-%05d", prefix, i))
	}
	events := make([]wire.Event, n)
	for i, id := range ids {
		events[i] = event(fmt.Sprintf("%s-%d", prefix, i%keys), id)
	}
	s.send(t, events...)
	return ids
}

// expect waits until every event is applied, and checks that it was once, and in the
// order of its key: ids of one key grow.
func (l *ledger) expect(t testing.TB, h Harness, ids []string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d events are applied", len(ids)), func() bool {
		return l.column(t, `SELECT count(DISTINCT id) FROM applied`)[0] == fmt.Sprint(len(ids))
	})
	applied := l.applied(t)
	if len(applied) != len(ids) {
		t.Errorf("%d events were applied %d times", len(ids), len(applied))
	}
	if !h.Caps.Ordered {
		return
	}
	for _, wrong := range l.column(t, `SELECT id FROM (SELECT id, lag(id) OVER (PARTITION BY key ORDER BY n) AS before FROM applied) a WHERE before > id`) {
		t.Errorf("%s was applied after a later event of its key", wrong)
	}
}
