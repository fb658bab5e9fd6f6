package relay

import (
	"time"

	"github.com/postrider/postrider/internal/stored/waitnote"
)

// This file holds an event for a Retry-After that is longer than one step of package waitnote.

// clockTolerance is how far the estimate of the database's clock may lag.
const clockTolerance = 2 * time.Second

// holdUntil returns the mark for the next step of an event's wait. cause is that of an uncounted failure.
func (s *screen) holdUntil(it *item, until time.Time, cause string) Mark {
	note := waitnote.Note{Until: until, Held: s.connection.now()}
	wait := note.Due().Sub(note.Held)
	if left, expires := s.timeLeft(it); expires {
		wait = min(wait, left)
	}
	m := deferred(it, max(wait, 0), nil)
	m.Error = CleanText(note.Write(cause), maxErrorBytes)
	return m
}

// waits reports whether an event's wait needs a further step. An operator ends the wait by retrying
// the event or by resuming its destination. A clock that steps back ends it as a retry does.
func (s *screen) waits(it *item) bool {
	note, _, ok := waitnote.Cut(it.row.LastError)
	if !ok {
		return false
	}
	now := s.connection.now()
	early := note.Due().Sub(now)
	if left, expires := s.timeLeft(it); expires {
		early = min(early, left)
	}
	resumed := time.Since(it.dest.resumed) < now.Sub(note.Held)
	return now.Before(note.Until) && note.Until.Sub(now) <= LongestWait && early <= clockTolerance && !resumed
}
