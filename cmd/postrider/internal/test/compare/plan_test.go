//go:build linux

package compare

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
)

// A phase is one kind of work. A run has one.
type phase string

const (
	drain    phase = "drain"
	steady   phase = "steady"
	highest  phase = "highest"
	snapshot phase = "snapshot"
	standby  phase = "standby"
	distance phase = "distance"
)

func allPhases() []phase { return []phase{drain, steady, highest, snapshot, standby, distance} }

// figures returns what a run of the phase measures on a database.
func (p phase) figures(d report.Database) []report.Figure {
	switch p {
	case drain, distance:
		return []report.Figure{report.DrainRate, report.PeakMemory}
	case steady:
		return []report.Figure{report.P50, report.P99, report.ArrivalP99, report.CommitP99, report.SteadyCPU, report.RelayCPU}
	case snapshot:
		return []report.Figure{report.SnapshotP50, report.SnapshotP99, report.SnapshotCPU}
	case standby:
		return []report.Figure{report.WALBesideStandby}
	}
	all := []report.Figure{report.HighestOfOne, report.CPUOfOne, report.HighestOfHundred, report.CPUOfHundred}
	if d == report.Postgres {
		all = append(all, report.WALPerEvent)
	}
	return all
}

// choose returns the contestants that the three comma-separated lists select, each with only the
// selected phases. An empty list selects all.
func choose(names, databases, phases string) ([]contestant, error) {
	all := contestants()
	var known []string
	for _, c := range all {
		known = append(known, c.name)
	}
	chosenNames, nameErr := pick("-only", names, known)
	chosenDatabases, databaseErr := pick("-databases", databases, report.Databases())
	chosenPhases, phaseErr := pick("-phases", phases, allPhases())
	if err := cmp.Or(nameErr, databaseErr, phaseErr); err != nil {
		return nil, err
	}
	var chosen []contestant
	for _, name := range chosenNames {
		c := all[slices.Index(known, name)]
		c.phases = slices.DeleteFunc(slices.Clone(c.phases), func(p phase) bool { return !slices.Contains(chosenPhases, p) })
		if len(c.phases) > 0 && slices.Contains(chosenDatabases, c.database) {
			chosen = append(chosen, c)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no contestant has one of the phases %q on one of the databases %q", chosenPhases, chosenDatabases)
	}
	return chosen, nil
}

// withBinaries follows each contestant of Postrider with a copy for each of the comma-separated binaries.
func withBinaries(chosen []contestant, binaries string) (all []contestant) {
	for _, c := range chosen {
		all = append(all, c)
		for binary := range strings.SplitSeq(binaries, ",") {
			if c.ours && binary != "" {
				other := c
				other.name, other.binary = c.name+"@"+filepath.Base(binary), binary
				all = append(all, other)
			}
		}
	}
	return all
}

func pick[T ~string](flag, list string, known []T) (picked []T, _ error) {
	if list == "" {
		return known, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(known, T(name)) {
			return nil, fmt.Errorf("%s: %q is not one of %q", flag, name, known)
		}
		if !slices.Contains(picked, T(name)) {
			picked = append(picked, T(name))
		}
	}
	return picked, nil
}

// A turn is a contestant in one phase and one round.
type turn struct {
	contestant
	phase phase
	round int
}

func (t turn) String() string { return fmt.Sprintf("%s/%s/%d", t.phase, t.name, t.round) }

// schedule lets the contestants of a database take turns in each phase. Whoever went first in one round
// goes last in the next.
func schedule(chosen []contestant, d report.Database, rounds int) (turns []turn) {
	for _, p := range allPhases() {
		players := slices.DeleteFunc(slices.Clone(chosen), func(c contestant) bool { return c.database != d || !slices.Contains(c.phases, p) })
		for round := range rounds {
			for i := range players {
				turns = append(turns, turn{players[(round+i)%len(players)], p, round + 1})
			}
		}
	}
	return turns
}

func TestPlan_HasTheChosenContestantsAndPhases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ names, databases, phases, want string }{
		{"loop,postrider-0s,loop", "", "drain,highest", "drain/loop/1 drain/postrider-0s/1 drain/postrider-0s/2 drain/loop/2 highest/loop/1 highest/postrider-0s/1 highest/postrider-0s/2 highest/loop/2"},
		{"", "mysql", "steady", "steady/postrider-mysql/1 steady/debezium-mysql/1 steady/postrider-mysql-tail/1 steady/debezium-mysql/2 steady/postrider-mysql-tail/2 steady/postrider-mysql/2"},
		{"", "", "standby", "standby/postrider/1 standby/debezium/1 standby/debezium/2 standby/postrider/2"},
		{"loop,lop", "", "", `-only: "lop" is not one of`},
		{"", "mongo", "", `-databases: "mongo" is not one of`},
		{"", "", "steady,", `-phases: "" is not one of`},
		{"loop", "mysql", "", "no contestant"},
	} {
		chosen, err := choose(c.names, c.databases, c.phases)
		var turns []string
		for _, d := range report.Databases() {
			for _, turn := range schedule(chosen, d, 2) {
				turns = append(turns, turn.String())
			}
		}
		if got := strings.Join(turns, " "); got != c.want && (err == nil || !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestContestants_PlayWhatTheTablesShow(t *testing.T) {
	t.Parallel()
	for _, c := range contestants() {
		shown := report.Shown(c.name)
		var measured []report.Figure
		for _, p := range c.phases {
			measured = append(measured, p.figures(c.database)...)
			if !slices.Contains(shown, p.figures(c.database)[0]) {
				t.Errorf("no table shows %s in the phase %s", c.name, p)
			}
		}
		for _, f := range shown {
			if !slices.Contains(measured, f) {
				t.Errorf("a table shows %s of %s, which no phase measures", f, c.name)
			}
		}
	}
}
