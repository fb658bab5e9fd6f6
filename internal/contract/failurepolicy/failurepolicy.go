// Package failurepolicy decides what happens to an event that keeps failing: how often it is tried,
// how long it waits in between, and how it ends. Each setting has its own default, so a user who
// changes one leaves the others alone.
package failurepolicy

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/postrider/postrider/internal/text/duration"
)

// Wiring is the way in which an event reaches its receiver.
type Wiring int

const (
	// Route is a route of a relay's configuration. It gives no event up unless it is told to.
	Route Wiring = iota
	// Handler is an application's function behind a library's relay, "consume" or Go's local handlers.
	// It fails in the same way for a bad event and for an outage of something that it calls, so its
	// attempts last about a day.
	Handler
	// Subscription is Go's consumer of a broker. It keeps a failing message in memory and
	// unacknowledged, which few brokers allow for more than some minutes.
	Subscription
)

// How an event ends.
const (
	Block      = "block"
	DeadLetter = "dead_letter"
)

// HandlerWait is the longest wait of a [Handler] by default.
const HandlerWait = 15 * time.Minute

// Waits is an exponential backoff. Its fields are those of relay.Retry.
type Waits struct {
	First   time.Duration
	Factor  float64
	Longest time.Duration
}

// Settings are what a user has chosen. The zero value of each field leaves it to the default.
type Settings struct {
	// MaxAttempts points to 0 for no limit.
	MaxAttempts *int
	MaxCrashes  int
	Waits       Waits
	OnFailure   string
	ExpireAfter time.Duration
}

// Attempts converts an option of Go, in which 0 is the default and a negative number is no limit.
func Attempts(option int) *int {
	if option == 0 {
		return nil
	}
	return new(max(option, 0))
}

// Policy is the result of [Decide].
type Policy struct {
	// MaxAttempts is 0 for no limit.
	MaxAttempts int
	// MaxCrashes replaces it for an event that crashes the application, which must not go on for a day.
	MaxCrashes int
	Waits      Waits
	// OnFailure is empty if it depends on the event: see [Policy.DeadLetters].
	OnFailure string
	// ExpireAfter is the age at which an event becomes a dead letter in any case, or 0.
	ExpireAfter time.Duration
}

var defaults = map[Wiring]Policy{
	Route:        {Waits: Waits{Longest: time.Minute}},
	Handler:      {MaxAttempts: 110, MaxCrashes: 10, Waits: Waits{Longest: HandlerWait}, OnFailure: DeadLetter},
	Subscription: {MaxAttempts: 10, Waits: Waits{Longest: time.Minute}, OnFailure: DeadLetter},
}

// Decide completes a user's settings. It leaves invalid values for its caller to report.
func Decide(w Wiring, s Settings) Policy {
	p := defaults[w]
	if s.MaxAttempts != nil {
		p.MaxAttempts, p.MaxCrashes = *s.MaxAttempts, *s.MaxAttempts
	}
	p.MaxCrashes = cmp.Or(s.MaxCrashes, p.MaxCrashes)
	p.Waits.Longest = cmp.Or(s.Waits.Longest, max(p.Waits.Longest, s.Waits.First))
	p.Waits.First = cmp.Or(s.Waits.First, min(time.Second, p.Waits.Longest))
	p.Waits.Factor = cmp.Or(s.Waits.Factor, 2)
	p.OnFailure = cmp.Or(s.OnFailure, p.OnFailure)
	p.ExpireAfter = s.ExpireAfter
	return p
}

// IsLast reports whether an event is given up if an attempt fails. The first has the number 1.
func (p Policy) IsLast(attempt int) bool { return p.MaxAttempts > 0 && attempt >= p.MaxAttempts }

// DeadLetters reports whether an event that is given up becomes a dead letter, and does not block its
// key. A blocked key pages an operator, who could do nothing about a receiver's own choice.
func (p Policy) DeadLetters(key string, receiversChoice bool) bool {
	if p.OnFailure == "" {
		return key == "" || receiversChoice
	}
	return p.OnFailure == DeadLetter
}

// After returns the wait after a failed attempt. It leaves room below Longest for a tenth of jitter.
func (w Waits) After(attempt int) time.Duration {
	grown := float64(w.First) * math.Pow(w.Factor, float64(max(attempt-1, 0)))
	return time.Duration(min(grown, float64(max(w.Longest-w.Longest/10, w.First))))
}

// String completes the sentence "A failing event is".
func (p Policy) String() string {
	expiresFirst := p.MaxAttempts <= 0 || p.ExpireAfter.Seconds() < p.seconds()
	if p.ExpireAfter > 0 && expiresFirst {
		return "a dead letter after " + duration.About(p.ExpireAfter.Seconds()) + " (expire_after)"
	}
	if p.MaxAttempts <= 0 {
		return "retried without limit"
	}
	when := "after its first attempt"
	if p.MaxAttempts > 1 {
		when = fmt.Sprintf("after %s (%d attempts)", duration.About(p.seconds()), p.MaxAttempts)
	}
	switch p.OnFailure {
	case DeadLetter:
		return "a dead letter " + when
	case Block:
		return "blocked " + when
	}
	return "blocked " + when + ", or a dead letter if it has no key or its receiver is a customer"
}

// seconds adds up the waits with their mean jitter.
func (p Policy) seconds() (sum float64) {
	const summed = 10_000 // any later waits count as much as the last of these
	var wait float64
	for attempt := 1; attempt < min(p.MaxAttempts, summed); attempt++ {
		wait = min(1.05*p.Waits.After(attempt).Seconds(), p.Waits.Longest.Seconds())
		sum += wait
	}
	return sum + wait*float64(max(p.MaxAttempts-summed, 0))
}
