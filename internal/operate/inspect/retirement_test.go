package inspect

import (
	"testing"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay"
)

func TestStance_GoesByTheRouteAndByTheListOfLacks(t *testing.T) {
	fleet := &selfreport.Announcement{Seals: true, Lacks: []string{relay.CopyTopic("listed", "a")}, Names: []selfreport.RouteNames{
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
