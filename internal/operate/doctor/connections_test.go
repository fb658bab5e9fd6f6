package doctor

import (
	"slices"
	"strings"
	"testing"
)

func TestCrowding(t *testing.T) {
	on := func(server string, databases, relays int, pooled bool) []Demand {
		return slices.Repeat([]Demand{{Capacity: Capacity{server, 100}, Relays: relays, PerRelay: 5, Pooled: pooled}}, databases)
	}
	for name, test := range map[string]struct {
		demands  []Demand
		at       int
		severity Severity
		problem  string
	}{
		"below half":         {demands: on("a", 4, 0, false)},
		"servers stay apart": {demands: slices.Concat(on("a", 4, 2, false), on("b", 4, 2, false))},
		"files":              {demands: on("", 50, 2, false)},
		"half":               {on("a", 5, 1, false), 0, Action, "2 relays could take 50 of this server's 100 connections for 5 databases"},
		"many live relays":   {slices.Concat(on("a", 1, 0, false), on("b", 1, 10, false)), 1, Action, "10 relays could take 50"},
		"behind a pooler":    {on("a", 50, 2, true), 0, Note, "could take 500"},
	} {
		t.Run(name, func(t *testing.T) {
			found := Crowding(test.demands)
			f := found[test.at]
			if f.Severity != test.severity || !strings.Contains(f.Problem, test.problem) || len(found) != min(len(test.problem), 1) {
				t.Errorf("found %+v", found)
			}
		})
	}
}
