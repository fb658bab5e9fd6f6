package dropguard

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
)

// server drops the events of some destinations.
type server struct {
	mu                sync.Mutex
	drops             map[string]bool
	checkErr, sendErr error
	checks            int
	got               []string
}

func (s *server) guard() *Guard {
	return New(false, ByDestination, func(_ context.Context, e *relay.Event) (rule Rule, _ error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.checks++; s.drops[e.Destination] {
			rule = All(relay.Finding{Problem: "no subscriber", Hint: "subscribe"})
		}
		return rule, s.checkErr
	})
}

func (s *server) publish(t *testing.T, g *Guard, events ...relay.Event) []error {
	return g.Publish(t.Context(), events, func(events []relay.Event) []error {
		for _, e := range events {
			s.got = append(s.got, e.Key+e.Destination)
		}
		return slices.Repeat([]error{s.sendErr}, len(events))
	})
}

func TestGuard_HoldsOnlyTheKeysOfDroppedEvents(t *testing.T) {
	s := &server{drops: map[string]bool{"void": true}}
	errs := s.publish(t, s.guard(),
		relay.Event{Key: "1", Destination: "a"}, relay.Event{Key: "1", Destination: "void"}, relay.Event{Key: "1", Destination: "a"},
		relay.Event{Key: "2", Destination: "a"}, relay.Event{Key: "3", Destination: "void"})
	if errs[0] != nil || !relay.IsUnavailable(errs[1]) || !errors.Is(errs[2], relay.ErrHeld) || errs[3] != nil || !relay.IsUnavailable(errs[4]) {
		t.Errorf("results %v", errs)
	}
	if !slices.Equal(s.got, []string{"1a", "2a"}) || s.checks != 2 {
		t.Errorf("sent %v after %d checks", s.got, s.checks)
	}
}

func TestGuard_ChecksOnceAMinuteAndAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, e := &server{drops: map[string]bool{}}, relay.Event{Destination: "a"}
		g := s.guard()
		for range 120 {
			s.publish(t, g, e)
			time.Sleep(time.Second)
		}
		if s.checks != 2 {
			t.Errorf("%d checks in two minutes", s.checks)
		}
		s.sendErr = relay.Unavailable(errors.New("restarting"))
		s.publish(t, g, e)
		s.sendErr, s.drops["a"] = nil, true
		if err := s.publish(t, g, e)[0]; err == nil {
			t.Error("an event is sent to a destination that has come back changed")
		}
	})
}

func TestGuard_AFailedCheckChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, e := &server{drops: map[string]bool{"a": true}, checkErr: errors.New("no answer")}, relay.Event{Destination: "a"}
		g := s.guard()
		for range 600 {
			if err := s.publish(t, g, e)[0]; err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if s.checks > 20 {
			t.Errorf("%d failed checks in ten minutes", s.checks)
		}
		time.Sleep(time.Minute)
		for _, s.checkErr = range []error{nil, errors.New("no answer")} {
			if err := s.publish(t, g, e)[0]; err == nil {
				t.Errorf("an event is sent after a check with the error %v", s.checkErr)
			}
		}
	})
}

func TestGuard_TheChecksOfABatchShareOneBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(false, ByDestination, func(_ context.Context, e *relay.Event) (rule Rule, _ error) {
			if time.Sleep(time.Second); e.Destination == "99" {
				rule = All(relay.Finding{Problem: "not durable"})
			}
			return rule, nil
		})
		events := make([]relay.Event, 100)
		for i := range events {
			events[i].Destination = strconv.Itoa(i)
		}
		for batch := range 6 {
			began := time.Now()
			errs := new(server).publish(t, g, events...)
			if took, checked := time.Since(began), batch == 5; took > checkTime || (errs[99] != nil) != checked {
				t.Errorf("batch %d has taken %v, and its last event has the result %v", batch, took, errs[99])
			}
		}
	})
}

func TestGuard_KeepsAFindingWhoseCheckHasChangedTheName(t *testing.T) {
	for _, second := range []string{"a", "b"} {
		name, checked := ByDestination, false
		g := New(false, func(e *relay.Event) string { return name(e) }, func(context.Context, *relay.Event) (Rule, error) {
			if checked {
				return nil, errors.New("no answer")
			}
			checked, name = true, func(*relay.Event) string { return "stream" }
			return All(relay.Finding{Problem: "no consumer"}), nil
		})
		var s server
		if errs := s.publish(t, g, relay.Event{Key: "1", Destination: "a"}, relay.Event{Key: "2", Destination: second}); len(s.got) > 0 {
			t.Errorf("sent %v, with the results %v", s.got, errs)
		}
	}
}
