package costtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// workTopic sorts between the other topics, so that a scan in either direction meets some.
const workTopic = "orders"

type measurement struct {
	call string
	Cost
}

// script takes one batch of events through every state, and leaves none of them behind. Store calls
// have the names of their methods, and operators' commands are in lower case.
type script struct {
	Outbox
	t        *testing.T
	growth   Growth
	operator operate.Outbox
	events   []outbox.Event
	// batch selects the events by their topics.
	batch    operate.Filter
	measured []measurement
}

func play(t *testing.T, o Outbox, g Growth, size int) []measurement {
	s := &script{Outbox: o, t: t, growth: g, operator: operate.New(o.Backend, false), batch: operate.Filter{Topic: workTopic}}
	if g&(BatchEvents|BatchTopics) == 0 {
		size = 1
	}
	for i := range size * batchEvents {
		e := outbox.Event{Topic: workTopic, Key: fmt.Sprint("order-", i), Payload: []byte("1")}
		if g&BatchTopics != 0 {
			e.Topic, s.batch.Topic = fmt.Sprint(workTopic, i), workTopic+"*"
		}
		s.events = append(s.events, e)
	}
	s.idleCalls()
	s.leaseCalls()

	rows := s.write()
	s.readyCalls(rows)
	s.lists(operate.Pending)
	s.questions(rows[0])

	s.measure("Settle marks", func() { s.settle(t, retrying(rows)) })
	s.lists(operate.Held)
	s.act(operate.Retry, s.batch)
	s.heldCalls(rows)
	s.act(operate.Skip, byRows(rows))
	s.act(operate.RetryDead, s.batch)

	rows = s.readyRows()
	since := s.nextInstant()
	s.measure("Settle", func() { s.settle(t, delivered(rows)) })
	s.lists(operate.Delivered)
	s.recall(rows, since)
	s.act(operate.Replay, operate.Filter{Since: since})

	rows = s.readyRows()
	s.measure("Settle dead", func() { s.settle(t, dead(rows)) })
	s.lists(operate.Dead)
	s.act(operate.Erase, byRows(rows))
	s.act(operate.Discard, s.batch)

	s.splitCalls(s.write())
	s.act(operate.Prune, operate.Filter{Since: since, Until: s.nextInstant()})

	s.promote()
	s.perform(operate.Cancel, s.batch)
	s.perform(operate.Discard, s.batch)

	s.schedule(s.now().Add(time.Hour))
	s.lists(operate.Scheduled)
	s.act(operate.Cancel, s.batch)
	s.perform(operate.Discard, s.batch)
	s.controls()
	return s.measured
}

func (s *script) measure(call string, f func()) {
	s.measured = append(s.measured, measurement{call, s.Meter(s.t, f)})
}

// ok takes the results of a call, and fails the test if the last one is an error.
func (s *script) ok(results ...any) {
	s.t.Helper()
	if err := results[len(results)-1]; err != nil {
		s.t.Fatal(err)
	}
}

// whole fails the test unless a call has dealt with as many events as the batch has.
func (s *script) whole(n int, err error) {
	s.t.Helper()
	if err != nil || n != len(s.events) {
		s.t.Fatalf("%d of %d events, %v", n, len(s.events), err)
	}
}

func (s *script) write() []storeapi.Row {
	s.schedule(time.Time{})
	return s.readyRows()
}

func (s *script) schedule(at time.Time) {
	for i := range s.events {
		s.events[i].ID, s.events[i].AvailableAt = outbox.NewID(), at
	}
	s.Write(s.t, s.events)
}

func (s *script) readyRows() []storeapi.Row {
	s.t.Helper()
	return s.ready(s.t, len(s.events))
}

func (s *script) now() time.Time {
	now, err := s.operator.Now(s.t.Context())
	s.ok(err)
	return now
}

// nextInstant returns a time after all that has happened and before all that will. Some databases
// keep only milliseconds.
func (s *script) nextInstant() time.Time {
	instant := s.now().Add(2 * time.Millisecond)
	s.await(instant)
	return instant
}

func (s *script) await(at time.Time) {
	for now := s.now(); !now.After(at); now = s.now() {
		time.Sleep(at.Sub(now) + time.Millisecond)
	}
}
