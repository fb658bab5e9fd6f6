package selfreport

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestAttach_AddsNoDestinationForOlderRelays(t *testing.T) {
	report := Report{Error: "no\nprivilège", Outages: []Outage{{Broker: "a b", Topics: []string{"t"}}}}
	for before, want := range map[string]string{"": "=poll", "ab ?cd": "ab ?cd =poll", "ab =tail": "ab =tail"} {
		stored := strings.Join(report.Attach(strings.Fields(before)), "\n")
		if older := strings.Fields(stored); len(older) != len(strings.Fields(want)) || older[len(older)-1][0] != '=' {
			t.Errorf("%q: an older relay reads %q", before, older)
		}
		rest, encoded := Detach(strings.Split(stored, "\n"))
		if got := Decode(encoded); strings.Join(rest, " ") != want || !reflect.DeepEqual(got, report) {
			t.Errorf("%q: lines %q, report %+v", before, rest, got)
		}
	}
	if lines := (Report{}).Attach(nil); lines != nil {
		t.Errorf("a healthy relay writes %q", lines)
	}
}

func TestAttach_ShortensALargeReport(t *testing.T) {
	topics := slices.Repeat([]string{strings.Repeat("t", 255)}, 500)
	drains := slices.Repeat([]Drain{{Copies: topics[0]}}, 1000)
	lines := Report{NoRoute: topics, Drains: drains, Outages: slices.Repeat([]Outage{{Cause: "refused", Topics: topics}}, 9)}.Attach(nil)
	_, encoded := Detach(lines)
	if got := Decode(encoded); len(encoded) > 40_000 || !got.Partial || len(got.NoRoute) == 0 || got.Outages[0].Cause != "refused" {
		t.Errorf("%d bytes: %+v", len(encoded), got)
	}
}
