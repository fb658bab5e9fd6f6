package selfreport_test

import (
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

func TestFirstNames_FitIntoAReportBesideTheRoutes(t *testing.T) {
	names := slices.Repeat([]selfreport.RouteNames{{Topic: "orders", Exits: []selfreport.Exit{{Name: "new", Formerly: []string{"old"}}}}}, 1000)
	fleet := &selfreport.Announcement{Names: selfreport.FirstNames(names), Routes: selfreport.FirstRoutes(make([]selfreport.Route, 10_000))}
	if r, _ := stored(t, selfreport.Report{Fleet: fleet}); r.Partial || len(r.Fleet.Names) < 50 || !r.Fleet.Names[0].Exits[0].Has("old") {
		t.Errorf("%d routes with names, partial: %t", len(r.Fleet.Names), r.Partial)
	}
}
