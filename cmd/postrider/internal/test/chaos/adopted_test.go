//go:build linux

package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

// adoptedFaults strike one after the other in the short round of each table.
var adoptedFaults = []string{"a relay is killed", "backends are terminated", "acks are lost"}

// Each kind of adopted table passes a short round on PostgreSQL.
func TestChaos_AdoptedTables(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, table := range teamTables {
		t.Run(table.name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, plan{table: &table, relays: 3, writers: 5})
			s.playInTurn(func(f fault) bool { return slices.Contains(adoptedFaults, f.name) })
		})
	}
}

// In the soak, each kind of adopted table meets every fault that its database allows, and
// then several faults at once.
func TestChaos_AdoptedTablesSoak(t *testing.T) {
	t.Parallel()
	tier.Soak(t)
	for database, p := range map[string]plan{
		"postgres": {pooled: true, ownProxies: true},
		"mariadb":  {maria: true},
		"sqlite":   {sqlite: true, writers: 2},
	} {
		for _, table := range teamTables {
			p := p
			p.table = &table
			t.Run(database+"/"+table.name+"/each", func(t *testing.T) {
				t.Parallel()
				s := newStage(t, p)
				s.playInTurn(func(f fault) bool { return s.possible(f, nil) })
			})
			for n := range tier.Scale(1, 3) {
				t.Run(fmt.Sprintf("%s/%s/random-%d", database, table.name, n), func(t *testing.T) {
					t.Parallel()
					p := p
					p.seed, p.changes = cmp.Or(seedFromEnvironment()+uint64(n), 1), !p.sqlite
					newStage(t, p).playRandom()
				})
			}
		}
	}
}

// playInTurn is a round in which the chosen faults strike one after the other.
func (s *stage) playInTurn(chosen func(fault) bool) {
	s.Helper()
	s.startRelays()
	stop := s.write(s.plan.writers)
	s.flow(200)
	s.broken, s.gaps.watched.from = true, time.Now()
	for _, f := range faults {
		if !chosen(f) {
			continue
		}
		heal := s.strike(f)
		s.last(f)
		heal()
		s.flow(100)
	}
	s.gaps.watched.to = time.Now()
	if s.plan.table.unsent == "" { // a watermark that stands still can skip nothing
		s.until("the watermark moves", func() bool { return s.ask("SELECT count(*) FROM outbox_progress WHERE watermark > 0") == 1 })
	}
	s.finish(stop)
}
