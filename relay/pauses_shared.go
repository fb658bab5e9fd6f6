package relay

import (
	"errors"
	"fmt"
	"slices"
	"sync"
)

// sharedPauses makes the repetitions, which run outside the loop, obey the pauses. Only a relay that
// delivers reads those, so a standby leaves all repetitions to the others. It is safe for concurrent use.
type sharedPauses struct {
	mu sync.Mutex
	// current has only the active pauses, and is nil while they are unknown.
	current *pauses
	sending []*repeatedEvent
}

// repeatedEvent is where a repetition sends an event.
type repeatedEvent struct {
	topic *topic
	dest  *destination
}

var (
	errPausesUnread = fmt.Errorf("this relay has not read the pauses: %w", ErrNotSent)
	errRepeatPaused = errors.New("some of them are paused, and will be sent again when you resume them")
)

// set takes a map that is never changed afterwards.
func (s *sharedPauses) set(active map[pause]int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = &pauses{active: active}
}

func (s *sharedPauses) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = nil
}

func (s *sharedPauses) known() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current != nil
}

// begin counts an event as in flight until end is called, or says why it may not be sent.
func (s *sharedPauses) begin(e *repeatedEvent) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.current == nil:
		return errPausesUnread
	case s.current.holds(e):
		return errRepeatPaused
	}
	s.sending = append(s.sending, e)
	return nil
}

func (s *sharedPauses) end(e *repeatedEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = slices.DeleteFunc(s.sending, func(other *repeatedEvent) bool { return other == e })
}

// sends reports whether such an event is in flight.
func (s *sharedPauses) sends(such func(*repeatedEvent) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sending, such)
}

func (p *pauses) holds(e *repeatedEvent) bool { return p.topic(e.topic) || p.destination(e.dest) }
