package cadence

import (
	"time"

	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/admit"
)

// Looks times the fetches that read past a slow destination's backlog (package fairness).
type Looks struct {
	Poll time.Duration
	next time.Time
}

// lookEvery lets a destination get its next rows when it has sent half of its allowance.
const lookEvery = admit.Horizon / 2

// LookOutcome says how much a look has left to the next.
type LookOutcome int

// The outcomes of a look.
const (
	LookComplete   LookOutcome = iota // it has brought all that it should
	LookIncomplete                    // it has not, but without a rest the next might only repeat it
	LookSearching                     // it was cut in the middle of rows that the relay had not seen
)

// Next returns when the next look is due.
func (l *Looks) Next() time.Time { return l.next }

// Begin is told that a look is sent.
func (l *Looks) Begin(now time.Time) { l.next = now.Add(min(lookEvery, l.Poll)) }

// End sets the time of the next look. Except in a search, it leaves ordinary fetches as much time as
// this look took.
func (l *Looks) End(outcome LookOutcome, sent, now time.Time) {
	switch outcome {
	case LookSearching:
		l.next = now
		return
	case LookIncomplete:
		l.next = instant.Earlier(l.next, now.Add(RereadAfter))
	}
	l.next = instant.Later(l.next, now.Add(now.Sub(sent)))
}
