//go:build linux

package chaos

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
)

const (
	restoration = "a backup is restored"
	idReset     = "the ids are reset"
	eventImport = "events are imported"
)

// changes are what an administrator does to the database under running relays. A stage needs
// plan.changes for them. Those that wait for deliveries keep other faults away from the broker.
var changes = []fault{
	{name: restoration, uses: []string{"database", "broker"}, strike: administer((*administrator).restore)},
	{name: idReset, uses: []string{"database", "broker"}, strike: administer((*administrator).resetIDs)},
	{name: eventImport, uses: []string{"database"}, strike: administer((*administrator).importEvents)},
	{name: "the table is swapped", uses: []string{"database", "broker"}, strike: administer((*administrator).swapTable)},
	{name: "the login is rotated", uses: []string{"database"}, strike: administer((*administrator).rotateLogin)},
}

// administer makes a fault of a change, which has nothing to heal.
func administer(change func(*administrator)) func(*stage) func() {
	return func(s *stage) func() {
		change(s.administrator)
		s.administrator.awaitStandby()
		return func() {}
	}
}

// drawable returns the faults from which a random round draws.
func (s *stage) drawable() []fault {
	if s.plan.changes {
		return slices.Concat(faults, changes)
	}
	if s.plan.mongoMembers > 1 {
		return slices.Concat(faults, failovers)
	}
	return faults
}

func TestChaos_Changes(t *testing.T) {
	t.Parallel()
	newStage(t, plan{changes: true, standby: true, relays: 2, writers: 3}).playChanges()
}

func TestChaos_ChangesInEachMode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	plans := map[string]plan{
		"tail":    {tail: true, standby: true},
		"pooled":  {pooled: true},
		"mariadb": {maria: true},
	}
	for _, table := range append(slices.Clone(teamTables), numberedTable) {
		plans["postgres-"+table.name], plans["mariadb-"+table.name] = plan{table: &table}, plan{table: &table, maria: true}
	}
	for name, p := range plans {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p.changes, p.relays, p.writers = true, 2, 3
			newStage(t, p).playChanges()
		})
	}
}

// playChanges makes each change once, in a random order, and some of them while a relay
// is dead or paused. The first relay is never restarted, and must serve again after each change.
func (s *stage) playChanges() {
	s.Helper()
	round := slices.Clone(changes)
	if s.standby != nil {
		round = append(round, faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == promotion })])
	}
	s.rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
	s.startRelays()
	stop := s.write(s.plan.writers)
	s.flow(200)
	s.broken, s.gaps.watched.from = true, time.Now()
	crashes := []fault{{name: "a relay is killed", strike: killRelay}, {name: "a relay is paused", strike: pauseRelay}}
	for _, change := range round {
		revive := func() {}
		if n := s.rng.IntN(2 * len(crashes)); n < len(crashes) {
			s.taken[s.relays[0]] = true
			revive = s.strike(crashes[n])
			s.giveBack(s.relays[0])
		}
		s.strike(change)()
		revive()
		s.administrator.awaitHeartbeats()
		s.flow(200)
		s.awaitOwners(len(s.relays))
	}
	s.gaps.watched.to = time.Now()
	s.finish(stop)
}
