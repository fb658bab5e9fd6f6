// Package sighting lets the databases of one relay share the answer to a question about their
// server. The relay passes a [Board] to its stores in the context of each switchover check.
package sighting

import (
	"context"
	"maps"
	"sync"
	"time"
)

// Board has the latest answer to each question. Its zero value is ready for concurrent use.
type Board struct {
	mu      sync.Mutex
	answers map[string]*answer
}

type answer struct {
	yes     bool
	of      time.Time     // when the look that gave it began
	begun   time.Time     // when the latest look began
	changed chan struct{} // closed and replaced when a look ends
}

// forgetAfter is when a question that nobody asks any more is dropped.
const forgetAfter = time.Hour

// Reader is a board with the age up to which its answers count.
type Reader struct {
	board  *Board
	maxAge time.Duration
}

type contextKey struct{}

// With returns a context from which [From] takes the board.
func With(ctx context.Context, b *Board, maxAge time.Duration) context.Context {
	return context.WithValue(ctx, contextKey{}, Reader{b, maxAge})
}

// From returns the board of a context, if it has one.
func From(ctx context.Context) (Reader, bool) {
	r, ok := ctx.Value(contextKey{}).(Reader)
	return r, ok
}

// Ask returns the answer of a look that began at most maxAge before the call, or false if ctx ends.
// If no look is that recent, it calls look. One look begins per maxAge, so looks do not pile up on a
// slow server, and one that hangs holds up the other callers only for that long.
func (r Reader) Ask(ctx context.Context, question string, look func() bool) bool {
	oldest := time.Now().Add(-r.maxAge)
	for ctx.Err() == nil {
		latest, mine := r.takeTurn(question, oldest)
		if mine {
			yes := look()
			r.board.post(question, yes, latest.begun)
			return yes
		}
		if latest.of.After(oldest) {
			return latest.yes
		}
		select {
		case <-latest.changed:
		case <-time.After(r.maxAge - time.Since(latest.begun)):
		case <-ctx.Done():
		}
	}
	return false
}

// takeTurn returns a copy of the answer, and whether the caller must look.
func (r Reader) takeTurn(question string, oldest time.Time) (latest answer, mine bool) {
	r.board.mu.Lock()
	defer r.board.mu.Unlock()
	a := r.board.answerTo(question)
	mine = !a.of.After(oldest) && time.Since(a.begun) >= r.maxAge
	if mine {
		a.begun = time.Now()
	}
	return *a, mine
}

func (b *Board) post(question string, yes bool, of time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.answerTo(question)
	if of.After(a.of) {
		a.yes, a.of = yes, of
	}
	close(a.changed)
	a.changed = make(chan struct{})
}

func (b *Board) answerTo(question string) *answer {
	if b.answers == nil {
		b.answers = map[string]*answer{}
	}
	if b.answers[question] == nil {
		maps.DeleteFunc(b.answers, func(_ string, a *answer) bool { return time.Since(a.begun) > forgetAfter })
		b.answers[question] = &answer{changed: make(chan struct{})}
	}
	return b.answers[question]
}
