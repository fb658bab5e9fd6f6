package postgres

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
)

// A fetch visits only some of the busy tenants, so a relay can read held keys of the others first.
func TestSchemas_HeldRowsWaitUntilAFetchHasToldTheirTenantsControls(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t)
	e.rest(t, s)
	a.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) VALUES ('t', 'k', 'behind')`)
	read := func(when string, rows int) {
		t.Helper()
		reads, err := s.ReadKeys(t.Context(), []storeapi.Key{{Topic: s.tenant(a.names.Schema).prefix + "t", Key: "k"}}, 10)
		must(t, err)
		if r := reads[0]; len(r.Rows) != rows || r.Open || r.More != (rows == 0) {
			t.Errorf("%s: %+v, want %d rows", when, r, rows)
		}
	}
	read("without controls", 1)
	for _, c := range []storeapi.Control{{Kind: "topic", Name: "t"}, {Kind: "destination", Name: "d"}, onetopic.Record("t", []string{"b"})} {
		a.Pause(t, c)
		read("before a fetch with the "+c.Kind, 0)
		ask(t, s, storeapi.FetchQuery{})
		read("after a fetch with the "+c.Kind, 1)
	}
}
