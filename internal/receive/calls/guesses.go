package calls

import (
	"errors"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// # Errors that look like an outage
//
// A lost connection or a missed deadline can come from a server that is down, and also from one event,
// such as a query that is too large. No list of errors tells them apart, so other events do. A failure
// is evidence against its event if a call of the same topic and type has begun and passed since the
// event's previous failure. An outage of all events therefore gives none.
//
// A server that drops some of its requests gives false evidence. So the event uses attempts only once
// it is unlikely that chance has caused all those failures. That takes three of them if the type's first
// calls usually pass, and fourteen if half of them fail.

// Guessed returns the outcome of a call whose error only looks like an outage.
func Guessed(cause error) error { return &guess{errclass.Unavailable(cause), cause} }

type guess struct {
	error
	cause error
}

func (g *guess) Unwrap() error { return g.error }

const (
	unlikely = 1e-4
	// leastShare stands in for a lower share of failures, which few calls cannot show.
	leastShare  = 0.04
	shareWeight = 1.0 / 16
	// keptGuesses bounds each map. An event that is forgotten gets some more calls.
	keptGuesses = 4096
)

// guesses compares calls by their numbers.
type guesses struct {
	kinds  map[kind]kindRecord
	events map[string]eventRecord // by name, if that call has ended with a guess
}

func newGuesses() guesses {
	return guesses{kinds: map[kind]kindRecord{}, events: map[string]eventRecord{}}
}

type kindRecord struct {
	passed uint64  // the highest call that has succeeded
	share  float64 // the moving share of first calls that end with a guess
}

type eventRecord struct {
	failed uint64  // the highest call that had begun at its last failure
	chance float64 // that a healthy event would have failed as often
}

// judge returns the result that the relay gets for an outcome. begun is the highest call so far.
func (g *guesses) judge(c *call, outcome error, begun uint64) error {
	guessed, isGuess := errors.AsType[*guess](outcome)
	if !isGuess && outcome != nil {
		return outcome
	}
	k := g.kinds[c.kind]
	e, again := g.events[c.name]
	if !again {
		k.share *= 1 - shareWeight
	}
	if !isGuess {
		k.passed = max(k.passed, c.number)
		putBounded(g.kinds, c.kind, k)
		delete(g.events, c.name)
		return nil
	}
	evidence := again && k.passed > e.failed
	switch {
	case !again:
		k.share, e.chance = k.share+shareWeight, 1
	case evidence:
		e.chance *= max(k.share, leastShare)
	}
	e.failed = begun
	putBounded(g.kinds, c.kind, k)
	putBounded(g.events, c.name, e)
	if evidence && e.chance < unlikely {
		return errclass.Rejected(guessed.cause)
	}
	return outcome
}

// putBounded drops a random entry from a full map.
func putBounded[K comparable, V any](m map[K]V, key K, value V) {
	if _, known := m[key]; !known && len(m) >= keptGuesses {
		for other := range m {
			delete(m, other)
			break
		}
	}
	m[key] = value
}
