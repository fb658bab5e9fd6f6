//go:build linux

package chaos

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"strconv"
	"time"
)

func seedFromEnvironment() uint64 {
	if n, err := strconv.ParseUint(os.Getenv("POSTRIDER_CHAOS_SEED"), 10, 64); err == nil {
		return n
	}
	return rand.Uint64()
}

func userOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		panic(err) // it came from testenv
	}
	return u.User.Username()
}

// startRelays starts all and returns when each of them owns lanes.
func (s *stage) startRelays() {
	s.Helper()
	for _, r := range s.relays {
		r.start()
	}
	s.awaitOwners(len(s.relays))
}

// awaitOwners returns when n relays share the lanes; of those that tail, and on SQLite, one has all.
func (s *stage) awaitOwners(n int) {
	s.Helper()
	if s.plan.defaults { // they share only if there is a backlog
		s.until("each lane has an owner", func() bool { return s.ask(`SELECT count(*) FROM outbox_lane WHERE owner IS NULL`) == 0 })
		return
	}
	if s.plan.tail || s.plan.sqlite {
		n = 1
	}
	s.awaitShared(n)
}

func (s *stage) awaitShared(n int) {
	s.Helper()
	s.until(strconv.Itoa(n)+" relays share the lanes", func() bool {
		if s.mongo != nil {
			return s.mongo.owners(s) == n
		}
		return s.ask(`SELECT CASE WHEN count(owner) < count(*) THEN 0 ELSE count(DISTINCT owner) END FROM outbox_lane`) == n
	})
}

// flow returns when n more events were committed and others settled since; where
// the relays tail, when some have come by the log.
func (s *stage) flow(n int) {
	s.Helper()
	s.flowAnyhow(n)
	if s.plan.tail {
		s.awaitTailed()
	}
}

func (s *stage) flowAnyhow(n int) {
	s.Helper()
	goal := s.goal(n)
	if s.plan.slowWriters {
		for seen := s.ledger.written(); seen < goal; seen = s.ledger.written() {
			s.until("a writer commits", func() bool { return s.ledger.written() > seen })
		}
	}
	s.until("the writers commit", func() bool { return s.ledger.written() >= goal })
	if s.plan.table != nil {
		s.until("events are delivered", func() bool { return s.streamed() >= goal })
		return
	}
	if s.mongo != nil {
		s.mongo.awaitSettled(s)
		return
	}
	old := "clock_timestamp() - interval '1 second'"
	if s.maria != nil {
		old = "UTC_TIMESTAMP(6) - INTERVAL 1 SECOND"
	}
	s.until("events are settled", func() bool {
		// The highest id of the truth's newest events is not known; that nothing
		// older than a moment is pending says as much.
		return s.ask(`SELECT count(*) FROM outbox WHERE queued_at < `+old+` AND available_at IS NULL`) == 0
	})
}

// finish stops the writers, lets the outbox run empty, stops the relays in good
// order, and checks.
func (s *stage) finish(stopWriters func()) tally {
	s.Helper()
	stopWriters()
	s.note("writers stopped")
	s.until("the outbox runs empty", s.empty)
	s.note("outbox empty")
	for _, r := range s.relays {
		if r.running() {
			s.stop(r)
		}
	}
	return s.check()
}

// play is a round of one fault.
func (s *stage) play(f fault) {
	s.Helper()
	s.startRelays()
	stop := s.write(s.plan.writers)
	s.flow(200)
	s.broken, s.gaps.watched.from = true, time.Now()
	heal := s.strike(f)
	s.last(f)
	heal()
	s.flow(200)
	s.gaps.watched.to = time.Now()
	s.finish(stop)
}

// last lets a fault last.
func (s *stage) last(f fault) {
	more := time.Duration(s.rng.IntN(500)) * time.Millisecond
	time.Sleep(time.Duration(f.leases*float64(s.plan.lease)) + more)
}

// put writes events of the versions from to to about as many accounts, each
// version in a transaction.
func (s *stage) put(accounts, from, to int) {
	s.Helper()
	for v := from; v <= to; v++ {
		s.pg.Exec(s.T, s.admin(), fmt.Sprintf(`
			WITH event AS (SELECT gen_random_uuid() AS id, 'account-' || n AS key FROM generate_series(1, %d) n),
			noted AS (INSERT INTO truth SELECT id, 'orders', key, %d FROM event)
			INSERT INTO outbox (event_id, topic, key, payload, subject_version) SELECT id, 'orders', key, '{}', %[2]d FROM event`, accounts, v))
	}
}

func (s *stage) empty() bool {
	s.Helper()
	if s.plan.table != nil {
		return s.unsentRows() == 0
	}
	if s.mongo != nil {
		return s.mongo.pending(s) == 0
	}
	return s.ask(`SELECT count(*) FROM outbox`) == 0
}

// counts is how many events a stream holds, and how many messages repeat one.
type counts struct{ events, repeated int }

func distinct(stream []message) (c counts) {
	seen := map[string]bool{}
	for _, m := range stream {
		if seen[m.id] {
			c.repeated++
		}
		seen[m.id] = true
	}
	c.events = len(seen)
	return c
}
