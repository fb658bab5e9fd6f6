package env

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

// # Contacting the brokers
//
// A broker is first sent to when an event is due, which may be in the middle of
// the night after a deploy with a wrong password. So at its start a relay asks
// each broker that can be asked (Checker), says at once what is wrong with it,
// and goes on asking until the broker answers. Nothing waits for that: events are
// sent meanwhile. After that, it asks again only when a pump needs newer evidence (reach.go).
type Contact struct {
	mu      sync.Mutex
	brokers map[string]ContactState
}

// ContactState is what the checks of one broker have shown.
type ContactState struct {
	spec.BrokerStatus
	Checked      time.Time     // when the last check that has returned began
	FailingSince time.Time     // zero while the broker answers
	Recovered    time.Time     // when it last answered after it had not
	Again        chan struct{} // asks for another check
}

// after returns the state after a check.
func (s ContactState) after(began time.Time, err error) ContactState {
	switch s.Checked = began; {
	case err == nil && !s.FailingSince.IsZero():
		s.BrokerStatus, s.FailingSince, s.Recovered = spec.BrokerStatus{Name: s.Name, Reached: true}, time.Time{}, began
	case err != nil && !s.Reached:
		s.Error, s.Hint = errclass.SafeError(err), errclass.HintOf(err)
	case err != nil && s.FailingSince.IsZero():
		s.FailingSince = began
	}
	return s
}

// AwaitedSince reports whether the broker can be asked, and has answered no check since then.
func (s ContactState) AwaitedSince(t time.Time) bool { return s.Again != nil && s.Checked.Before(t) }

const (
	FirstContact   = time.Second
	LongestContact = 30 * time.Second
)

// Add begins with a broker that has not answered.
func (c *Contact) Add(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.brokers == nil {
		c.brokers = map[string]ContactState{}
	}
	c.brokers[name] = ContactState{BrokerStatus: spec.BrokerStatus{Name: name}, FailingSince: time.Now(), Again: make(chan struct{}, 1)}
}

// Note records the result of a check, which also serves the requests that were made meanwhile.
func (c *Contact) Note(name string, began time.Time, err error) (before ContactState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before = c.brokers[name]
	c.brokers[name] = before.after(began, err)
	select {
	case <-before.Again:
	default:
	}
	return before
}

// State returns what is known of a broker, which is nothing if it cannot be asked. It asks for
// another check if the last one began before notBefore.
func (c *Contact) State(name string, notBefore time.Time) ContactState {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.brokers[name]
	if s.Checked.Before(notBefore) {
		select {
		case s.Again <- struct{}{}:
		default:
		}
	}
	return s
}

// Keep forgets the brokers that do not match.
func (c *Contact) Keep(match func(name string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.brokers, func(name string, _ ContactState) bool { return !match(name) })
}

// Brokers lists the brokers that can be asked, by name, as they answered since Run
// began.
func (c *Contact) Brokers() []spec.BrokerStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []spec.BrokerStatus
	for _, name := range slices.Sorted(maps.Keys(c.brokers)) {
		out = append(out, c.brokers[name].BrokerStatus)
	}
	return out
}
