//go:build linux

package chaos

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

// recycling are the settings of a server where only a slot keeps log.
var recycling = map[string]string{"wal_keep_size": "0"}

// awaitRecycling writes log, and returns when the server has let go of it, with less than
// two segments retained by slots. A slot moves from one record of running transactions to
// the next; a checkpoint writes one sooner than the server would.
func (s *stage) awaitRecycling() {
	s.Helper()
	segment := s.pg.Query(s.T, s.admin(), `SELECT pg_walfile_name(pg_current_wal_lsn())`)[0]
	s.fillSegments(3)
	s.seldom("the log is recycled", func() bool {
		s.exec(`CHECKPOINT`)
		return s.ask(`SELECT (SELECT count(*) FROM pg_ls_waldir() WHERE name = '`+segment+`') + count(*)
			FROM `+slots+` AND pg_current_wal_lsn() - restart_lsn >= 32 * 1024 * 1024`) == 0
	})
}

// awaitReadingOn is awaitRecycling with one slot all along: giving it up would free the log too.
func (s *stage) awaitReadingOn() {
	s.Helper()
	s.until("a slot lets go of the log", func() bool {
		pid := s.walsender()
		s.awaitRecycling()
		return s.walsender() == pid
	})
}

func TestS62_Tail_AnIdleOutboxBesideBusyNeighboursKeepsNoLog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{settings: recycling}), func(s *stage) {
		s.playOnce(func() {
			for _, url := range []string{s.admin(), s.pg.Admin()} {
				s.session(url, fmt.Sprintf(`CREATE TABLE busy AS SELECT repeat('x', 1000) FROM generate_series(1, %d)`, scaled(500_000, 2000)))
				s.awaitReadingOn()
			}
		})
	})
}

// A reader that waits for its publisher keeps log, is thrown out after
// wal_sender_timeout, and until then keeps the server from shutting down.
func TestTail_ABrokerThatIsAwayCostsTheServerNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachVersion(t, calm(plan{settings: recycling}), func(s *stage) {
		s.broken = true
		s.startRelays()
		s.burst()
		s.nats.Pause() // calls hang
		stop := s.write(1)
		s.put(scaled(20_000, 500), 0, 0)
		s.awaitReadingOn()
		for range scaled(10, 0) {
			time.Sleep(30 * time.Second)
			s.awaitReadingOn()
		}
		s.pg.Stop()
		if !s.serverSaid("database system is shut down") || s.serverSaid("replication timeout") {
			s.Error("the server's shutdown waited for the relay")
		}
		s.pg.Start()
		s.nats.Resume()
		s.flow(50)
		s.finish(stop)
	})
}

// The transaction is larger than the memory that the relay may take: 1 GB in the full soak.
// Otherwise its payloads compress, so that they are large in the stream and small on disk.
func TestS64_Tail_AHugeTransactionTakesBoundedMemory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	events, size, memory, limit := 1200, 100_000, 8, 110
	if tier.FullSize() {
		events, size, memory, limit = 1_000_000, 1000, 64, 200
	}
	onEachVersion(t, calm(plan{}), func(s *stage) {
		s.configure("relay: {", fmt.Sprintf("relay: {memory: %dMiB, ", memory))
		s.startRelays()
		s.burst()
		s.exec(fmt.Sprintf(`CREATE TABLE other AS SELECT generate_series(1, %d) AS n`, 2*events), `UPDATE other SET n = -n`)
		before := s.streamed()
		s.exec(fmt.Sprintf(`WITH noted AS (
				INSERT INTO truth SELECT gen_random_uuid(), 'orders', 'bulk-' || n %% 1000, n FROM generate_series(1, %d) n RETURNING *)
			INSERT INTO outbox (event_id, topic, key, payload)
			SELECT event_id, topic, key, (SELECT repeat('x', %d)::bytea) FROM noted ORDER BY version`, events, size))
		end := s.pg.Query(s.T, s.admin(), `SELECT pg_current_wal_lsn()`)[0]
		s.note("committed")
		s.seldom("the log is read or given up", func() bool {
			return s.ask(`SELECT count(*) FROM `+slots+` AND confirmed_flush_lsn < '`+end+`'`) == 0
		})
		for tenth := 1; tenth <= 10; tenth++ {
			s.seldom("more is delivered", func() bool { return s.streamed() >= before+events*tenth/10 })
			if tenth%5 != 0 {
				continue
			}
			peak := s.peakMiB(s.relays[0])
			s.Logf("the relay took %d MiB", peak)
			if peak > limit {
				s.Errorf("that is more than %d MiB", limit)
			}
			s.stop(s.relays[0])
			s.startRelays()
		}
		s.burst()
		s.finish(func() {})
	})
}

func (s *stage) peakMiB(r *process) int {
	s.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.cmd.Process.Pid))
	s.must(err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err = fmt.Sscan(peak, &kib)
	s.must(err)
	return kib >> 10
}
