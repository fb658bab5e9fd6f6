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
	sending []*path
}

// path is where a repetition sends an event.
type path struct {
	topic       *routing.Topic
	destination destinations.PauseNames
}

func (p *path) pausedBy(s destinations.PauseSet) bool {
	return s.Topic(p.topic) || s.Destination(p.destination)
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
func (s *Pauses) begin(paths ...*path) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.read:
		return errPausesUnread
	case slices.ContainsFunc(paths, func(p *path) bool { return p.pausedBy(s.active) }):
		return errRepeatPaused
	}
	s.sending = append(s.sending, paths...)
	return nil
}

func (s *Pauses) end(paths ...*path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = slices.DeleteFunc(s.sending, func(other *path) bool { return slices.Contains(paths, other) })
}

// SendsPaused reports whether an event is in flight that one of some pauses holds.
func (s *Pauses) SendsPaused(active destinations.PauseSet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sending, func(p *path) bool { return p.pausedBy(active) })
}
