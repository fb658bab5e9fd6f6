package calls

import (
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// Evidence checks the guesses of a handler that has no pool here, because it is behind an HTTP
// endpoint. The zero value is ready, and it is safe for concurrent use.
type Evidence struct {
	begun   atomic.Uint64
	mu      sync.Mutex
	guesses guesses
}

// Begin returns the number of a call that is about to begin.
func (e *Evidence) Begin() uint64 { return e.begun.Add(1) }

// Passed records the success of a call.
func (e *Evidence) Passed(number uint64, r Request) { _ = e.judge(number, r, nil) }

// Blames records a call that has ended with a guess, and reports whether it uses an attempt.
func (e *Evidence) Blames(number uint64, r Request, cause error) bool {
	return errclass.IsRejected(e.judge(number, r, Guessed(cause)))
}

func (e *Evidence) judge(number uint64, r Request, outcome error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.guesses.events == nil {
		if outcome == nil { // a success before the first guess is evidence of nothing
			return nil
		}
		e.guesses = newGuesses()
	}
	return e.guesses.judge(&call{name: r.Name, kind: kind{r.Topic, r.Type}, number: number}, outcome, e.begun.Load())
}
