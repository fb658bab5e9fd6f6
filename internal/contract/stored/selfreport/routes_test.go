package selfreport_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

type routes = []selfreport.Route

func TestCompare(t *testing.T) {
	kafka, handler := routes{{Topic: "*", Kind: "kafka", Destination: "d"}}, routes{{Topic: "*", Kind: "handler shop", Destination: "d"}}
	embedded := routes{{Topic: "*"}}
	at := func(branch, hosts string) routes {
		return routes{{Topic: "*", Hosts: map[string]string{branch: hosts}}}
	}
	const elsewhere = `topic "*" to different places (another broker name, URL path or destination)`
	for name, c := range map[string]struct {
		a, b routes
		want string
	}{
		"replicas":                       {handler, handler, ""},
		"a route that only one has":      {routes{{Topic: "a", Kind: "nats"}}, routes{{Topic: "b", Kind: "kafka"}}, ""},
		"a route that is hidden":         {slices.Concat(kafka, handler), kafka, ""},
		"other tenants":                  {routes{{Topic: "*", Schema: "eu_*", Kind: "nats"}}, routes{{Topic: "*", Schema: "us_*", Kind: "kafka"}}, ""},
		"an embedded relay and a broker": {embedded, kafka, ""},
		"a kind that is not told":        {routes{{Topic: "*", Destination: "d"}}, routes{{Topic: "*", Kind: "file", Path: "p", Destination: "d"}}, ""},
		"another path":                   {kafka, routes{{Topic: "*", Kind: "kafka", Path: "p", Destination: "d"}}, elsewhere},
		"another destination":            {kafka, routes{{Topic: "*", Destination: "e"}}, elsewhere},
		"a host in common":               {at("", "a b"), at("", "b c"), ""},
		"an own address":                 {at("", "a"), embedded, ""},
		"no host in common":              {at("", "a b"), at("", "c"), `topic "*" to different places (no host and port in common)`},
		"a branch at another host":       {at("x", "a"), at("x", "c"), `topic "*" to different places (no host and port in common)`},
		"an embedded relay and a handler": {
			handler, embedded, `topic "*" to different places (handler shop, and a broker that is not announced)`,
		},
		"a kind comes before a destination": {
			routes{{Topic: "a", Kind: "kafka", Destination: "e"}, {Topic: "b", Kind: "nats"}}, kafka, `topic "b" to different places (nats, and kafka)`,
		},
		"patterns that overlap": {
			routes{{Topic: "orders.*", Schema: "eu_*", Kind: "nats"}},
			routes{{Topic: "*.paid", Kind: "kafka"}},
			`topic "orders.*.paid" of schema "eu_*" to different places (nats, and kafka)`,
		},
	} {
		got := ""
		if conflict, found := selfreport.Compare(c.a, c.b); found {
			got = conflict.String()
		}
		if _, mirrored := selfreport.Compare(c.b, c.a); got != c.want || mirrored != (got != "") {
			t.Errorf("%s: got %q (the other way round: %v), want %q", name, got, mirrored, c.want)
		}
	}
}

func TestCompare_AgreesWithRoutingEachTopic(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	topics := []string{""}
	for i := 0; len(topics[i]) < 4; i++ {
		topics = append(topics, topics[i]+"a", topics[i]+"b", topics[i]+"c")
	}
	some := func() (all routes) {
		for range 1 + random.IntN(3) {
			var pattern strings.Builder
			for range 1 + random.IntN(3) {
				pattern.WriteByte("ab*"[random.IntN(3)])
			}
			all = append(all, selfreport.Route{Topic: pattern.String(), Kind: fmt.Sprint(random.IntN(2))})
		}
		return all
	}
	for range 2000 {
		a, b := some(), some()
		splits := func(topic string) bool {
			takes := func(r selfreport.Route) bool { return naming.MatchTopic(r.Topic, topic) }
			i, j := slices.IndexFunc(a, takes), slices.IndexFunc(b, takes)
			return i >= 0 && j >= 0 && a[i].Kind != b[j].Kind
		}
		conflict, found := selfreport.Compare(a, b)
		if found && !splits(strings.ReplaceAll(conflict.Topic, "*", "c")) || !found && slices.ContainsFunc(topics[1:], splits) {
			t.Fatalf("%v and %v: %v, %v", a, b, conflict, found)
		}
	}
}

func TestFirstRoutes_SurviveALargeReport(t *testing.T) {
	all := slices.Repeat(routes{{Topic: strings.Repeat("<", 255), Kind: "kafka"}}, 1000)
	first := selfreport.FirstRoutes(all)
	report := selfreport.Report{NoRoute: slices.Repeat([]string{"topic"}, 50_000), Fleet: &selfreport.Announcement{Routes: first}}
	read, length := stored(t, report)
	if got := read.Fleet.Routes; length > 64<<10 || len(got) == 0 || !reflect.DeepEqual(got, first) {
		t.Errorf("%d bytes, with %d of %d routes", length, len(got), len(first))
	}
}
