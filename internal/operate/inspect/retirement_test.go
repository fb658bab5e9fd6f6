package inspect

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

func TestStance_GoesByTheRouteAndByTheListOfLacks(t *testing.T) {
	fleet := &selfreport.Announcement{Lacks: []string{naming.CopyTopic("listed", "a")}, Names: []selfreport.RouteNames{
		{Topic: "bills", Exits: []selfreport.Exit{{}}},
		{Topic: "orders", Schema: "eu_*", Exits: []selfreport.Exit{{Name: "c"}}},
		{Topic: "ord*", Exits: []selfreport.Exit{{Name: "a", Formerly: []string{"old"}}, {Name: "b", Retired: true}}},
	}}
	for _, want := range []struct {
		schema, topic, branch string
		cut, has, lacks       bool
	}{
		{topic: "orders", branch: "a", has: true},
		{topic: "orders", branch: "a", cut: true, has: true},
		{topic: "orders", branch: "b"},
		{topic: "orders", branch: "old"},
		{topic: "orders", branch: "c", lacks: true},
		{schema: "eu_1", topic: "orders", branch: "c", has: true},
		{topic: "bills", branch: "a", lacks: true},
		{topic: "listed", branch: "a", lacks: true},
		{topic: "listed", branch: "b", cut: true, has: true},
		{topic: "unknown", branch: "a", has: true},
		{topic: "unknown", branch: "z", cut: true, has: true, lacks: true},
	} {
		r := Relay{report: selfreport.Report{Fleet: fleet}, lacksMore: want.cut}
		if got := r.stance(want.schema, want.topic, want.branch); got.Has != want.has || got.Lacks != want.lacks {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestStatus_FailsForSkippedBranchesThatAreNotListed(t *testing.T) {
	for inOtherSchemas, fails := range map[int]bool{selfreport.ListedLacks: true, 1: false} {
		r := Relay{report: selfreport.Report{Fleet: &selfreport.Announcement{}}}
		r.noteCutLists(&selfreport.Announcement{Skips: make([]string, inOtherSchemas)})
		if s := branchedStatus("a b", r); (len(s.Unassigned()) > 0) != fails {
			t.Errorf("with %d skipped branches: %s", inOtherSchemas, concernsOf(s))
		}
	}
}

func TestStatus_MovesOnToTheNextTopicThatAStandbyLacks(t *testing.T) {
	permitted := selfreport.Standby{Reason: selfreport.NoRoute, Subject: naming.CopyTopic("bills", "search")}
	for want, lacks := range map[string][]string{
		"--topic bills --branch search":  nil,
		"--topic orders --branch search": {naming.CopyTopic("orders", "search")},
	} {
		r := Relay{report: selfreport.Report{Fleet: &selfreport.Announcement{Standby: permitted, Lacks: lacks}}}
		if got := (&Status{Relays: []Relay{r}}).standbys(); len(got) != 1 || !strings.Contains(got[0].Hint, want) {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}
