package config

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/failurepolicy"
)

// HandlerScheme is that of the broker which stands for the handler of a relay's parent process.
const HandlerScheme = "handler"

// useHandlerPolicy gives a route to a library's handler the defaults of a handler, in place of a route's.
func (s *Sending) useHandlerPolicy() {
	p := Handler{MaxAttempts: s.MaxAttempts, OnFailure: s.OnFailure, Retry: s.Retry, attemptsSet: s.attemptsSet}.Policy()
	s.MaxAttempts, s.maxCrashes, s.OnFailure = p.MaxAttempts, p.MaxCrashes, p.OnFailure
	s.Retry.fill(p)
}

// noteGiven is told each field for which the file or the environment has a value.
func (s *Sending) noteGiven(field string) {
	if field == "max_attempts" {
		s.attemptsSet = true
	}
}

// Policy returns what happens to a failing event of a route or a branch.
func (s Sending) Policy() failurepolicy.Policy {
	return failurepolicy.Decide(failurepolicy.Route, failurepolicy.Settings{
		MaxAttempts: &s.MaxAttempts, MaxCrashes: s.maxCrashes, Waits: s.Retry.waits(), OnFailure: s.OnFailure, ExpireAfter: time.Duration(s.ExpireAfter),
	})
}

// Policy returns what happens to an event for which the handler fails.
func (h Handler) Policy() failurepolicy.Policy {
	settings := failurepolicy.Settings{Waits: h.Retry.waits(), OnFailure: h.OnFailure}
	if h.attemptsSet {
		settings.MaxAttempts = &h.MaxAttempts
	}
	return failurepolicy.Decide(failurepolicy.Handler, settings)
}

func (r Retry) waits() failurepolicy.Waits {
	return failurepolicy.Waits{First: time.Duration(r.First), Factor: r.Factor, Longest: time.Duration(r.Longest)}
}

// fill takes the waits of a policy. The factor has a default tag, so a zero is the user's mistake.
func (r *Retry) fill(p failurepolicy.Policy) {
	r.First, r.Longest = Duration(p.Waits.First), Duration(p.Waits.Longest)
}

// SetMaxAttempts applies a flag.
func (h *Handler) SetMaxAttempts(attempts int) {
	h.MaxAttempts = attempts
	h.attemptsSet = true
}

// noteGiven is told each field for which the file or the environment has a value.
func (h *Handler) noteGiven(field string) {
	if field == "max_attempts" {
		h.attemptsSet = true
	}
}

// completeRetries fills in the attempts and the waits, so that "config print" shows what applies.
func (h *Handler) completeRetries() {
	p := h.Policy()
	h.SetMaxAttempts(p.MaxAttempts)
	h.Retry.fill(p)
}

// isHandler reports whether the broker of this name stands for a library's handler.
func (c *Config) isHandler(broker string) bool {
	return slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == broker && b.scheme() == HandlerScheme })
}
