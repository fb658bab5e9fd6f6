package postgres

import (
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

func TestSchemas_APlainRouteRemovesTheRecordOfAnIdleSchema(t *testing.T) {
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	a, s := e.tenant(t, "a"), e.open(t)
	topic := naming.SchemaPrefix(a.names.Schema) + "t"
	record := func(names ...string) {
		t.Helper()
		_, err := onetopic.SetBranches(t.Context(), s, topic, names)
		must(t, err)
	}
	lists := func(s *Schemas, want ...string) {
		t.Helper()
		e.rest(t, s)
		var got []string
		for _, c := range ask(t, s, storeapi.FetchQuery{}).Paused {
			if c.IsRecord() {
				got = append(got, c.Name, c.Reason)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("records %q, want %q", got, want)
		}
	}
	record("a")
	lists(s, topic, "a")
	other := e.open(t)
	lists(other, topic, "a")
	record("a", "b")
	lists(s, topic, "a,b")

	_, err := relayOver(t, e.open(t), memory.NewBroker(memory.ServerConfig{}), "a", "b").Drain(t.Context())
	must(t, err)
	e.rest(t, other)
	record() // s has missed the removal, so its relay would repeat it
	e.rest(t, other)
	lists(s)
}

// Otherwise the next event of a tenant would wait, long after the branch was retired and removed.
func TestSchemas_ARetirementReachesIdleSchemas(t *testing.T) {
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	var tenants []*setup
	for i := range checksPerFetch + 1 {
		tenants = append(tenants, e.tenant(t, fmt.Sprint("t", i)))
	}
	s := e.open(t)
	for _, tenant := range tenants {
		_, err := onetopic.SetBranches(t.Context(), s, naming.SchemaPrefix(tenant.names.Schema)+"t", []string{"a", "b"})
		must(t, err)
	}
	e.rest(t, s)

	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: e.open(t)}},
		Brokers:   map[string]driver.Broker{"default": memory.NewBroker(memory.ServerConfig{})},
		Routes:    []spec.Route{{Branches: []spec.Branch{{Name: "a"}, {Name: "b", Retired: true}}}},
	})
	must(t, err)
	keepRunning(t, r)
	for _, tenant := range tenants {
		eventually(t, "the retirement in "+tenant.names.Schema, func() bool {
			return tenant.Count(t, `SELECT count(*) FROM {{control}} WHERE reason ~ '^a,(a:[0-9a-f]+:retired,)?b,b:retired$'`) == 1
		})
	}
}
