package heldkeys

import (
	"context"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
)

// KeyScan pages through the store's held keys, and has those read that wait for nothing. An
// operator or a dying relay can leave a key without a first row that would fall due. The scan
// owns its position. It normally reads a page now and then, and after a change all pages at once.
type KeyScan struct {
	*env.Env
	HeldKeys *HeldKeys

	inFlight bool
	cursor   driver.Key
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

func (s *KeyScan) Reset() {
	s.inFlight, s.cursor, s.nextPage, s.urgent, s.repeat = false, driver.Key{}, time.Time{}, true, false
}

// Busy reports whether the scan has yet to see some key.
func (s *KeyScan) Busy() bool { return s.inFlight || s.urgent }

// Rescan reads all held keys as soon as possible.
func (s *KeyScan) Rescan(now time.Time) {
	s.nextPage, s.urgent = now, true
	s.repeat = s.repeat || s.inFlight || s.cursor != driver.Key{}
}

func (s *KeyScan) Step(now time.Time) {
	if s.inFlight || !s.Loop.Reached(s.nextPage, now) || len(s.HeldKeys.ToRead) >= keysPerPage {
		return
	}
	s.inFlight = true
	after := s.cursor
	s.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		keys, next, err := s.DB.Store.HeldKeys(ctx, after, keysPerPage)
		return func() {
			s.inFlight = false
			s.nextPage = time.Now().Add(max(s.DB.SweepInterval, pageRest*time.Since(now)))
			s.Health.Note("held keys", err)
			if err != nil {
				return // an urgent scan waits too, or it would spin while the database is unavailable
			}
			for _, k := range keys {
				s.HeldKeys.RequestRead(k)
			}
			if s.cursor = next; next == (driver.Key{}) {
				s.urgent, s.repeat = s.repeat, false
			}
			if s.urgent {
				s.nextPage = time.Now()
			}
		}
	})
}
