//go:build linux

package chaos

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

// The lease is far longer than the test's patience, so only the end of the killed relay's
// session can explain a takeover.
func TestTakeover_DoesNotWaitForTheLease(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]plan{
		"PostgreSQL":      {},
		"tailing":         {tail: true},
		"MariaDB":         {maria: true},
		"adopted, SQLite": {sqlite: true, table: &teamTables[0]},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "PostgreSQL" {
				tier.Full(t)
			}
			t.Parallel()
			p.relays, p.lease, p.publish = 2, time.Hour, 5*time.Second
			s := newStage(t, p)
			s.broken = true
			s.relays[0].start()
			s.awaitOwners(1)
			s.relays[1].start()
			stop := s.write(1)
			s.flowAnyhow(20)
			s.until("the peer has joined", func() bool { return s.ask(`SELECT count(*) FROM outbox_relay WHERE beat > 1`) == 2 })
			s.relays[0].kill()
			s.flowAnyhow(20)
			s.until("the peer has taken over", func() bool { return s.ask(`SELECT count(*) FROM outbox_relay`) == 1 })
			s.relays[1].kill()
			s.relays[1].start()
			s.finish(stop)
		})
	}
}

// Behind a pooler no session tells of a death, and no relay here lives for a lease.
func TestTakeover_InACrashLoopBehindAPooler(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newStage(t, plan{relays: 2, pooled: true, lease: 6 * time.Second})
	s.broken = true
	r := s.relays[1]
	r.start()
	s.awaitOwners(1)
	r.kill()
	s.put(5, 1, 1)
	s.until("a short-lived relay delivers", func() bool {
		r.start()
		time.Sleep(s.plan.lease / 3)
		r.kill()
		return s.empty()
	})
	s.finish(func() {})
}
