package branches

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
)

// surveyor reads the records for a relay that does not fetch, which would otherwise bring them: at its
// start, after a reload, and from time to time while a topic deviates from its route.
type surveyor struct {
	registry *Registry

	wanted, running bool
	next            time.Time
}

const surveyEvery = 5 * time.Second

// Survey reads the records, before the loop runs.
func (r *Registry) Survey(ctx context.Context) {
	if r.store.RecordLister != nil {
		r.surveyor.read(ctx)()
	}
}

func (s *surveyor) reset() { s.wanted, s.running = true, false }

// read runs outside the loop, and its result inside.
func (s *surveyor) read(ctx context.Context) func() {
	ctx, cancel := context.WithTimeout(ctx, s.registry.timeout)
	defer cancel()
	records, err := s.registry.store.RecordLister.Records(ctx, nil)
	return func() {
		s.running, s.next = false, time.Now().Add(surveyEvery)
		if err == nil && !s.registry.isCurrent() {
			s.take(records)
		}
	}
}

// take passes on only the records that show a deviation, or the end of one.
func (s *surveyor) take(records []storeapi.Control) {
	r := s.registry
	s.wanted = false
	topics := slices.Collect(maps.Keys(r.deviations.byTopic))
	for _, c := range records {
		route := r.router.RouteOf(c.Name)
		if route != nil && route.Decide(c.Record(), r.connection.Now()).Deviates() {
			topics = append(topics, c.Name)
		}
	}
	r.readSome(topics, records)
}

// again is told that the routes have changed. If the store cannot be surveyed, a relay that
// does not fetch must not judge its new routes by records that may have changed since its last fetch.
func (s *surveyor) again(now time.Time) {
	s.wanted, s.next = true, now
	if s.registry.store.RecordLister == nil && !s.registry.lease.Delivers() {
		s.take(nil)
	}
}

func (s *surveyor) step(now time.Time) {
	r := s.registry
	if r.isCurrent() {
		s.wanted = false
	}
	wanted := s.wanted || len(r.deviations.byTopic) > 0
	if !wanted || s.running || r.store.RecordLister == nil {
		return
	}
	idle := !r.lease.Delivers() && r.lease.Valid(now)
	if idle && !r.Loop.Stopping() && r.Loop.Reached(s.next, now) {
		s.running = true
		r.Loop.Query(eventloop.MaintenanceTimeout, s.read)
	}
}
