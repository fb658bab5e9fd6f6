package relay

import (
	"context"
	"time"
)

// keyScan pages through the store's held keys, and has those read that wait for nothing. An
// operator or a dying relay can leave a key without a first row that would fall due. The scan
// owns its position. It normally reads a page now and then, and after a change all pages at once.
type keyScan struct {
	*env
	heldKeys *heldKeys

	inFlight bool
	cursor   Key
	nextPage time.Time
	urgent   bool // read all remaining pages at once
	repeat   bool // then do that once more from the start
}

const (
	keysPerPage = 500
	// The wait after a page is at least pageRest times as long as the page took, because a
	// page passes over many waiting keys and every relay scans.
	pageRest = 20
)

func (s *keyScan) reset() {
	s.inFlight, s.cursor, s.nextPage, s.urgent, s.repeat = false, Key{}, time.Time{}, true, false
}

// busy reports whether the scan has yet to see some key.
func (s *keyScan) busy() bool { return s.inFlight || s.urgent }

// rescan reads all held keys as soon as possible.
func (s *keyScan) rescan(now time.Time) {
	s.nextPage, s.urgent = now, true
	s.repeat = s.repeat || s.inFlight || s.cursor != Key{}
}

func (s *keyScan) step(now time.Time) {
	if s.inFlight || !s.loop.reached(s.nextPage, now) || len(s.heldKeys.toRead) >= keysPerPage {
		return
	}
	s.inFlight = true
	after := s.cursor
	s.loop.query(fetchTimeout, func(ctx context.Context) func() {
		keys, next, err := s.db.Store.HeldKeys(ctx, after, keysPerPage)
		return func() {
			s.inFlight = false
			s.nextPage = time.Now().Add(max(s.db.SweepInterval, pageRest*time.Since(now)))
			s.health.note("held keys", err)
			if err != nil {
				return // an urgent scan waits too, or it would spin while the database is unavailable
			}
			for _, k := range keys {
				s.heldKeys.requestRead(k)
			}
			if s.cursor = next; next == (Key{}) {
				s.urgent, s.repeat = s.repeat, false
			}
			if s.urgent {
				s.nextPage = time.Now()
			}
		}
	})
}
