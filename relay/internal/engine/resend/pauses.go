package resend

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Pauses makes the repetitions, which run outside the loop, obey the pauses. Only a relay that
// delivers reads those, so a standby leaves all repetitions to the others. It is safe for concurrent use.
type Pauses struct {
	mu      sync.Mutex
	read    bool
	active  destinations.PauseSet
	sending []*flight
}

// flight is where one call of a repetition sends its events.
type flight struct {
	topic        *routing.Topic
	destinations []destinations.PauseNames
}

func (f *flight) pausedBy(s destinations.PauseSet) bool {
	return s.Topic(f.topic) || slices.ContainsFunc(f.destinations, s.Destination)
}

var (
	errPausesUnread = fmt.Errorf("this relay has not read the pauses: %w", errclass.ErrNotSent)
	errRepeatPaused = errors.New("some of them are paused, and will be sent again when you resume them")
)

// Set takes the pauses of a fetch.
func (s *Pauses) Set(active destinations.PauseSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read, s.active = true, active
}

// Forget stops the repetitions until the next Set.
func (s *Pauses) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read, s.active = false, nil
}

func (s *Pauses) known() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.read
}

// begin counts events as in flight until end is called, or says why they may not be sent.
func (s *Pauses) begin(f *flight) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.read:
		return errPausesUnread
	case f.pausedBy(s.active):
		return errRepeatPaused
	}
	s.sending = append(s.sending, f)
	return nil
}

func (s *Pauses) end(f *flight) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = slices.DeleteFunc(s.sending, func(other *flight) bool { return other == f })
}

// SendsPaused reports whether an event is in flight that one of some pauses holds.
func (s *Pauses) SendsPaused(active destinations.PauseSet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sending, func(f *flight) bool { return f.pausedBy(active) })
}
