//go:build linux

package chaos

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestS01_Tail_ALowerIDCommitsLast(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	// The many writers queue for the accounts. If they gave up while they wait, few would commit.
	onEachVersion(t, calm(plan{relays: 2, transaction: patience, slowWriters: true}), func(s *stage) {
		s.playOnce(func() {
			late := s.session(s.admin(), `BEGIN;
				WITH noted AS (INSERT INTO truth VALUES (gen_random_uuid(), 'orders', 'late', 1) RETURNING *)
				INSERT INTO outbox (event_id, topic, key) SELECT event_id, topic, key FROM noted`)
			s.put(5, 0, 0)
			s.until("higher ids are delivered", s.empty)
			_, err := late.Exec(s.Context(), `COMMIT`)
			s.must(err)
			defer s.write(scaled(64, 8))()
			for range scaled(32, 1) {
				s.flow(1000)
			}
		})
	})
}

// The slot goes with its relay, and the log of what is written then is recycled. A
// reader that began at "now" would miss all of it.
func TestS58_S63_Tail_WhatWasCommittedWithoutASlotComesFirst(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{settings: recycling}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(2)()
			s.stop(s.relays[0])
			s.awaitNoSlot()
			s.until("events wait", func() bool { return s.ask(`SELECT count(*) FROM outbox`) >= 100 })
			s.awaitRecycling()
			s.startRelays()
			s.flow(50)
		})
	})
}

// A temporary slot can be dropped only by ending its reader.
func TestS63_Tail_TheSlotIsDroppedByHand(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(2)()
			pid := s.walsender()
			s.exec(fmt.Sprintf(`DO $$ BEGIN PERFORM pg_drop_replication_slot(slot_name) FROM %s;
				EXCEPTION WHEN object_in_use THEN PERFORM pg_terminate_backend(%d); END $$`, slots, pid))
			s.until("there is another slot", func() bool { return s.walsender() != pid })
			s.flow(50)
		})
	})
}

func TestS63_Tail_TheSlotIsInvalidatedByABurstOfLog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{settings: map[string]string{"wal_keep_size": "0", "max_slot_wal_keep_size": "1MB"}}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(2)()
			end := s.oldTransaction() // no slot passes it, however fast its reader is
			s.seldom("the server takes the slot away", func() bool {
				s.fillSegments(2)
				s.exec(`CHECKPOINT`)
				return s.serverSaid("to release replication slot")
			})
			s.flowAnyhow(50)
			end()
			s.flow(50)
		})
	})
}

func TestS58_Tail_TheWalsenderIsTerminatedEvery200ms(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(2)()
			n := s.terminateWalsenders(scaled(300, 10))
			s.until("three walsenders were terminated", func() bool { n += s.terminateWalsenders(1); return n >= 3 })
		})
	})
}

// The table brings what the log does not, and the log then brings it all once more.
func TestTail_TheReplicationConnectionIsCutAndStalls(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{proxiedStream: true}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(2)()
			pid := s.walsender()
			s.toStream.Cut()
			s.until("there is another slot", func() bool { return s.walsender() != pid })
			s.flow(50)
			s.toStream.Pause()
			goal := s.streamed() + 200
			s.seldom("events are polled", func() bool { return s.streamed() >= goal })
			s.toStream.Resume()
			s.flow(50)
		})
	})
}

func TestTail_BothEndsGiveAHalfOpenConnectionUp(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := plan{relays: 1, proxiedStream: true, drain: time.Minute, settings: map[string]string{"wal_sender_timeout": "0"}}
	onEachVersion(t, p, func(s *stage) {
		s.broken = true
		s.startRelays()
		s.burst()
		s.toStream.Pause()
		s.put(5, 0, 0)
		s.until("events are polled", s.empty)
		s.awaitTailing(false)
		s.awaitNoSlot()
		s.toStream.Resume()
		s.burst()
		s.finish(func() {})
	})
}

// longStory is a transaction with more events of one account than the smallest buffer takes.
const longStory = `
WITH changed AS (UPDATE account SET version = version + 600 WHERE name = 'account-1' RETURNING *),
noted AS (INSERT INTO truth SELECT gen_random_uuid(), 'orders', name, generate_series(version - 599, version) FROM changed RETURNING *)
INSERT INTO outbox (event_id, topic, key) SELECT event_id, topic, key FROM noted ORDER BY version`

// Both leave rows to the table alone, while later rows of their keys come by the log.
func TestTail_TheBufferOverflowsAndATopicIsPausedUnderLoad(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{}), func(s *stage) {
		s.configure("relay: {", "relay: {memory: 1MiB, ")
		s.playOnce(func() {
			defer s.write(4)()
			for range scaled(30, 2) {
				s.exec(longStory)
				s.flow(30)
				postrider(s.T, "pause", "--topic", "orders", "--database", s.admin())
				s.until("events wait", func() bool { return s.ask(`SELECT count(*) FROM outbox WHERE topic = 'orders'`) >= 100 })
				s.awaitTailed()
				postrider(s.T, "resume", "--topic", "orders", "--database", s.admin())
				s.flow(30)
			}
		})
	})
}

func TestTail_ReadIsSwitchedTenTimesUnderLoad(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{}), func(s *stage) {
		s.playOnce(func() {
			defer s.write(scaled(16, 3))()
			for range 5 {
				s.configure("read: tail", "read: poll")
				s.awaitNoSlot()
				s.flowAnyhow(30)
				s.configure("read: poll", "read: tail")
				s.flow(30)
			}
		})
	})
}

// The faults that are not the tail's own: those of its server, and in the soak all.
func TestTail_EachFault(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	always := []string{"the database is restarted", "the database crashes", promotion}
	for _, f := range faults {
		if !tier.Soaking() && !slices.Contains(always, f.name) {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			p := plan{relays: scaled(4, 2), writers: scaled(6, 3), drain: time.Minute}
			if f.needs != nil {
				f.needs(&p)
			}
			onEachVersion(t, p, func(s *stage) { s.play(f) })
		})
	}
}

func TestTail_AStandbyRelayTakesOver(t *testing.T) {
	t.Parallel()
	onEachVersion(t, plan{relays: 2, drain: time.Minute}, func(s *stage) {
		s.broken = true
		s.startRelays()
		stop := s.write(2)
		s.flow(50)
		for _, strike := range []func(*stage) func(){killRelay, pauseRelay, stopRelay} {
			heal := strike(s)
			s.flow(50)
			heal()
			s.walsender() // the old one's is gone
		}
		s.finish(stop)
	})
}

func TestS41_Tail_AReadOnlyServerIsLeft(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, plan{relays: 1, drain: time.Minute}, func(s *stage) {
		s.broken = true
		s.startRelays()
		stop := s.write(2)
		s.flow(50)
		s.readOnly("on")
		s.relays[0].awaitLine("read-only")
		s.awaitNoSlot()
		s.readOnly("off")
		s.flow(50)
		s.finish(stop)
	})
}
