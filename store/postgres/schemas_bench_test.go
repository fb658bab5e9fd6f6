package postgres

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkSchemas compares a schema pattern with a single outbox. POSTRIDER_SOAK=1 gives it 500 schemas.
func BenchmarkSchemas(b *testing.B) {
	measure := func(name string, do func(i int)) {
		b.Run(name, func(b *testing.B) {
			var took []time.Duration
			for b.Loop() {
				began := time.Now()
				do(len(took))
				took = append(took, time.Since(began))
			}
			slices.Sort(took)
			b.ReportMetric(took[len(took)/2].Seconds()*1000, "median-ms")
		})
	}
	check := func(_ any, err error) {
		if err != nil {
			b.Error(err)
		}
	}
	insert := func(s *setup) {
		check(s.db.Exec(s.names.Expand(outbox.Postgres, `INSERT INTO {{outbox}} (topic) VALUES ('t')`)))
	}
	through := func(one *setup, s storeapi.Store) {
		insert(one)
		f, err := s.Fetch(b.Context(), storeapi.FetchQuery{Rows: 100})
		check(f, err)
		check(s.Settle(b.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)}))
	}
	idle := storeapi.FetchQuery{Rows: 100}
	e := newEstate(b, newDatabase(b, databaseOption{}))
	plain := newSetup(b, option{in: e.hub.database})
	store := plain.open(b)
	measure("no pattern/idle fetch", func(int) { check(store.Fetch(b.Context(), idle)) })
	measure("no pattern/event", func(int) { through(plain, store) })
	sizes := []int{1, 20}
	if tier.Soaking() {
		sizes = []int{1, 500}
	}
	var all []*setup
	for _, n := range sizes {
		for len(all) < n {
			all = append(all, e.tenant(b, fmt.Sprint(len(all))))
		}
		s := e.open(b)
		e.rest(b, s)
		measure(fmt.Sprint(n, "/idle fetch"), func(int) { check(s.Fetch(b.Context(), idle)) })
		measure(fmt.Sprint(n, "/census"), func(int) { check(nil, s.census(b.Context())) })
		measure(fmt.Sprint(n, "/event in one"), func(int) { through(all[0], s) })
		measure(fmt.Sprint(n, "/event in each in turn"), func(i int) { through(all[i%n], s) })
	}
	measure("no pattern/insert", func(int) { insert(plain) })
	measure("attached/insert", func(int) { insert(all[0]) })
}
