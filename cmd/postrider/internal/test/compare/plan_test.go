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

// A phase is one kind of work in a run.
type phase string

const (
	drain      phase = "drain"
	steady     phase = "steady"
	sustained  phase = "sustained"
	saturation phase = "saturation"
	highest    phase = "highest"
	life       phase = "life"
	distance   phase = "distance"
)

func allPhases() []phase {
	return []phase{drain, steady, sustained, saturation, highest, life, distance}
}

// timedPhases leave out those that need a standby or a slow network.
func timedPhases() []phase { return []phase{drain, steady, sustained, saturation, highest} }

func (c contestant) plays(p phase) bool { return slices.Contains(c.phases, p) }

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
		c := all[slices.Index(known, name)].without(func(p phase) bool { return !slices.Contains(chosenPhases, p) })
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

func (c contestant) without(omitted func(phase) bool) contestant {
	c.phases = slices.DeleteFunc(slices.Clone(c.phases), omitted)
	return c
}

// A turn is a contestant with its phases in one round.
type turn struct {
	contestant
	round int
}

func (t turn) String() string { return fmt.Sprintf("%s/%d", t.name, t.round) }

// schedule reverses the order from round to round. The sustained load and the highest rates take
// minutes, so only the first round has them, and the former only if sustain is set.
func schedule(order []contestant, rounds int, sustain bool) (turns []turn) {
	order = slices.Clone(order)
	for round := 1; round <= rounds; round++ {
		for _, c := range order {
			c = c.without(func(p phase) bool { return p == sustained && !sustain })
			if round > 1 {
				c = c.without(func(p phase) bool { return p == sustained || p == highest })
			}
			if len(c.phases) > 0 {
				turns = append(turns, turn{c, round})
			}
		}
		slices.Reverse(order)
	}
	return turns
}

func TestPlan_HasTheChosenContestantsAndPhases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ names, databases, phases, want string }{
		{"loop,postrider-0s,loop", "", "", "loop/1[drain steady sustained saturation highest] postrider-0s/1[drain highest] postrider-0s/2[drain] loop/2[drain steady saturation]"},
		{"", "mysql", "steady", "postrider-mysql/1[steady] debezium-mysql/1[steady] postrider-mysql-poll/1[steady] loop-mysql/1[steady] loop-mysql/2[steady] postrider-mysql-poll/2[steady] debezium-mysql/2[steady] postrider-mysql/2[steady]"},
		{"", "mongodb", "sustained,saturation", "postrider-mongodb/1[sustained] loop-mongodb/1[sustained] debezium-mongodb/1[sustained]"},
		{"loop,lop", "", "", `-only: "lop" is not one of`},
		{"", "mongo", "", `-databases: "mongo" is not one of`},
		{"", "", "steady,", `-phases: "" is not one of`},
		{"loop", "mysql", "", "no contestant"},
	} {
		chosen, err := choose(c.names, c.databases, c.phases)
		var turns []string
		for _, turn := range schedule(chosen, 2, true) {
			turns = append(turns, fmt.Sprintf("%s%v", turn, turn.phases))
		}
		if got := strings.Join(turns, " "); got != c.want && (err == nil || !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestContestants_AreAllShown(t *testing.T) {
	t.Parallel()
	cleaning := map[report.Database][]deleter{}
	for _, c := range contestants() {
		shown := report.Shown(c.name)
		if len(shown) == 0 || slices.Contains(shown, report.CleanRate) != (c.deleter != unmeasured) ||
			slices.Contains(shown, report.DrainRate) && !c.plays(drain) ||
			slices.Contains(shown, report.HighestOfOne) != c.plays(highest) ||
			slices.Contains(shown, report.DistantRate) != c.plays(distance) ||
			slices.Contains(shown, report.P99.In(report.Sustained)) != c.plays(sustained) {
			t.Errorf("%s has the phases %v, and the tables show %v", c.name, c.phases, shown)
		}
		if c.deleter == byJob || c.deleter == byRelay && c.ours {
			cleaning[c.database] = append(cleaning[c.database], c.deleter)
		}
	}
	for _, d := range report.Databases() {
		if !slices.Equal(cleaning[d], []deleter{byRelay, byJob}) {
			t.Errorf("%s lacks Postrider without a history, or Debezium with its clean-up", d)
		}
	}
}
