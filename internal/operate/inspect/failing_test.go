package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

func TestFailing_SumsTheRelaysAndGivesTheConclusion(t *testing.T) {
	t.Parallel()
	for want, other := range map[string]selfreport.Failing{
		"under 1% of its recent events (1 of 200), and no event has been shown to be at fault": {Events: 100},
		"5% of its recent events (10 of 200), and 9 events are at fault":                       {Events: 100, Failed: 9, AtFault: 9},
		"1% of its recent events (2 of 200), and 1 event is suspected of crashing it":          {Events: 100, Failed: 1, Crashing: 1},
	} {
		var a Assessment
		for _, f := range []selfreport.Failing{{Events: 100, Failed: 1, Cause: "answered 500"}, other} {
			f.Broker, f.Name = "hook", "orders"
			a.AddReport("db", selfreport.Report{Failing: []selfreport.Failing{f}})
		}
		want = `Destination "orders" of broker "hook" fails for ` + want
		if got := a.Verdict().Concerns; len(got) != 1 || got[0].Text != want || got[0].Cause != "answered 500" {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

func TestFailing_ListsTheWorstDestinations(t *testing.T) {
	t.Parallel()
	var a Assessment
	for i := range 50 {
		a.AddReport("db", selfreport.Report{Failing: []selfreport.Failing{{Name: fmt.Sprint(i), Events: 100, Failed: i + 1}}})
	}
	got := a.Verdict().Concerns
	if text := fmt.Sprint(got); len(got) != maxFailing+1 || !strings.Contains(text, "50%") || !strings.Contains(text, "45 more") {
		t.Error(text)
	}
}
