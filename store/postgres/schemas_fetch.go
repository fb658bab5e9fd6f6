package postgres

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// # Fetching from many schemas
//
// One round trip reads the notes and what is paused for all, and arms the doorbell. While
// all schemas are idle, that is the whole fetch. Schemas with notes are then asked one by
// one, first the one that has waited longest, each for a share of the rows.
//
// A schema is not asked again what it has answered in full, as long as its notes are the
// same and nothing in it falls due. Otherwise a broker that is down for five hundred
// tenants would put five hundred statements before each event of the others.

// sight is what fetches know of a tenant.
type sight struct {
	notes    string // as last read
	asked    time.Time
	answered *question // to which it has nothing more to say; nil if there is none
	dueAt    time.Time // of its next retry or scheduled row; zero if none waits
	paused   []storeapi.Control

	tidied      time.Time
	tidiedNotes string
}

// question is all that a tenant's answer depends on, but for the time.
type question struct {
	notes   string
	lanes   driver.Lanes
	skip    []storeapi.RowID
	without []string
}

// round is one fetch.
type round struct {
	query   storeapi.FetchQuery // with what is left of its bounds
	skip    map[uint64][]storeapi.RowID
	probe   map[uint64][]storeapi.RowID // by tenant, without its number
	without map[string][]string
	nowhere []string // topics that are left out in every schema
	server  string   // that answered for the hub
	out     storeapi.Fetched
}

const (
	// tenantsPerCall bounds how long the first one's rows wait for the last one's.
	tenantsPerCall = 32
	// atOnce as Fetched.Next brings the next fetch, also if this one had no rows.
	atOnce = time.Microsecond
)

// Fetch implements storeapi.Store.
func (s *Schemas) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	s.fetching.Lock()
	defer s.fetching.Unlock()
	if !q.Peek {
		if err := s.tend(ctx); err != nil {
			return storeapi.Fetched{}, wrap("fetch", err)
		}
	}
	r := newRound(q)
	if err := s.glance(ctx, r); err != nil {
		return storeapi.Fetched{}, wrap("fetch", err)
	}
	line := s.line(r)
	for i, t := range line {
		if i == tenantsPerCall || r.query.Rows <= 0 || r.query.Bytes <= 0 {
			r.out.More = true
			if r.empty() {
				r.wakeIn(atOnce)
			}
			break
		}
		if err := s.visit(ctx, r, t, min(len(line), tenantsPerCall)-i); err != nil {
			return storeapi.Fetched{}, err
		}
	}
	s.sumUp(r)
	if r.out.Armed && !r.empty() {
		r.out.Armed = false
		if err := s.disarm(ctx, q.Lanes != nil); err != nil {
			return storeapi.Fetched{}, wrap("fetch", err)
		}
	}
	return r.out, nil
}

// disarm takes back the arming of a fetch that has found rows. If the lanes are shared, another
// relay may be asleep and rely on the doorbell, so it gets a notification.
func (s *Schemas) disarm(ctx context.Context, shared bool) error {
	open := s.hub.db.opened.Load()
	if open == nil {
		return errNotOpen
	}
	statements := []statement{{sql: s.statusSQL, params: []param{int8Param(-1)}}}
	if shared {
		statements = append(statements, notify(open.channel()))
	}
	return s.hub.db.run(ctx, fetchSettings, statements...)
}

func newRound(q storeapi.FetchQuery) *round {
	r := &round{query: q, skip: map[uint64][]storeapi.RowID{}, probe: map[uint64][]storeapi.RowID{}, without: map[string][]string{}}
	r.query.Rows = max(q.Rows, 1)
	if q.Bytes <= 0 {
		r.query.Bytes = math.MaxInt64 / 2
	}
	for _, id := range q.Skip {
		r.skip[id.Hi] = append(r.skip[id.Hi], id)
	}
	for _, id := range q.Probe {
		r.probe[id.Hi] = append(r.probe[id.Hi], storeapi.IntID(id.Int()))
	}
	for _, name := range slices.Sorted(slices.Values(q.Without)) {
		if topic, ok := strings.CutPrefix(name, naming.EverySchema); ok {
			r.nowhere = append(r.nowhere, topic)
			continue
		}
		schema, topic := naming.SplitTopic(name)
		r.without[schema] = append(r.without[schema], topic)
	}
	return r
}

func (r *round) empty() bool { return len(r.out.Rows)+len(r.out.Closed) == 0 }

// addProbed adds the probed rows of a tenant to the result.
func (r *round) addProbed(t *tenant, probed map[storeapi.RowID]storeapi.Ref) {
	if r.out.Probed == nil {
		r.out.Probed = map[storeapi.RowID]storeapi.Ref{}
	}
	for id, ref := range probed {
		if ref.ID == id {
			ref.ID.Hi = t.number
		}
		id.Hi = t.number
		r.out.Probed[id] = ref
	}
}

func (r *round) wakeIn(d time.Duration) {
	if d = max(d, atOnce); r.out.Next == 0 || d < r.out.Next {
		r.out.Next = d
	}
}

// glance asks the hub. It arms before it reads the notes, so that no insert falls between.
func (s *Schemas) glance(ctx context.Context, r *round) error {
	open := s.hub.db.opened.Load()
	if open == nil {
		return errNotOpen
	}
	noted, reader := notes{}, fetchReader{written: s.hub.db.lineage.reached()}
	status := statement{sql: s.statusSQL, params: []param{open.arming(r.query)}, row: func(v [][]byte) error {
		reader.out.Now = timestamp(v[0])
		return reader.readJSON(v[1])
	}}
	if err := s.hub.db.run(ctx, fetchSettings, status, s.readNotes(noted, true)); err != nil {
		return err
	}
	if err := reader.finish(s.hub.db); err != nil {
		return err
	}
	if err := s.meet(ctx, noted); err != nil {
		return err
	}
	r.server, _, _ = strings.Cut(reader.status.Server, "@")
	r.out = reader.out
	r.out.Paused = qualifyPauses(naming.EverySchema, slices.DeleteFunc(r.out.Paused, storeapi.Control.IsRecord))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tenants {
		if t.notes = noted[t.schema]; t.notes == "" {
			t.answered, t.dueAt, t.paused, t.scheduled = nil, time.Time{}, nil, false
		}
	}
	return nil
}

// line lists the tenants to ask, in turn. Of those that are down it has one at most.
func (s *Schemas) line(r *round) []*tenant {
	now, reviving := time.Now(), false
	line := s.where(func(t *tenant) bool {
		if !t.down {
			return t.notes != "" && (t.untold || !t.hasAnswered(r.question(t), now))
		}
		if reviving || now.Before(t.until) {
			return false
		}
		reviving = true
		return true
	})
	slices.SortStableFunc(line, func(a, b *tenant) int { return a.asked.Compare(b.asked) })
	return line
}

func (r *round) question(t *tenant) question {
	q := question{notes: t.notes, lanes: storeapi.AllLanes, skip: r.skip[t.number], without: slices.Concat(r.without[t.schema], r.nowhere)}
	if r.query.Lanes != nil {
		q.lanes = *r.query.Lanes
	}
	return q
}

// keysOf returns a tenant's part of [storeapi.FetchQuery].WithoutKeys.
func (r *round) keysOf(t *tenant) map[string][]string {
	own := map[string][]string{}
	for name, keys := range r.query.WithoutKeys {
		if schema, topic := naming.SplitTopic(name); schema == t.schema {
			own[topic] = keys
		}
	}
	return own
}

func (v *sight) hasAnswered(q question, now time.Time) bool {
	a := v.answered
	return a != nil && q.notes != manyNotes && (v.dueAt.IsZero() || now.Before(v.dueAt)) &&
		a.notes == q.notes && a.lanes == q.lanes && slices.Equal(a.skip, q.skip) && slices.Equal(a.without, q.without)
}

// visit fetches from a tenant, and brings it up if it was down. sharers is the number of
// tenants that are left to share the rows.
func (s *Schemas) visit(ctx context.Context, r *round, t *tenant, sharers int) error {
	var down bool
	s.locked(func() { down = t.down })
	done, err := s.try(ctx, t, func(store *Store) error {
		if down {
			if err := s.pay(ctx, t, store); err != nil {
				return err
			}
			if err := s.tidy(ctx, store); err != nil {
				return err
			}
		}
		return s.fetchFrom(ctx, r, t, store, max(r.query.Rows/sharers, 1))
	})
	if done && down {
		s.locked(func() { t.down, t.rest = len(t.owed) > 0, 0 })
	}
	return err
}

func (s *Schemas) fetchFrom(ctx context.Context, r *round, t *tenant, store *Store, rows int) error {
	q, keys, began := r.question(t), r.keysOf(t), time.Now()
	t.answered = nil
	f, err := store.Fetch(ctx, storeapi.FetchQuery{
		Lanes: r.query.Lanes, Skip: q.skip, Probe: r.probe[t.number], Without: q.without, WithoutKeys: keys, Rows: rows, Bytes: r.query.Bytes,
		WithoutRecords: r.query.WithoutRecords,
	})
	if err != nil {
		return err
	}
	if f.Server != fmt.Sprint(t.table, " ", r.server) {
		// Another table has its name now. The ids in flight may have hidden its first rows.
		s.counted, r.out.More = time.Time{}, true
		return nil
	}
	if r.query.Bytes -= sizeOf(f.Rows); r.query.Bytes < 0 && !r.empty() {
		r.out.More = true // only the first row of all may be larger; this one is first next time
		return nil
	}
	r.query.Rows -= len(f.Rows) + len(f.Closed)
	r.out.Rows = append(r.out.Rows, t.qualify(f.Rows)...)
	r.out.Closed = append(r.out.Closed, t.qualify(f.Closed)...)
	r.addProbed(t, f.Probed)
	r.out.Due = append(r.out.Due, t.qualifyKeys(f.Due)...)
	r.out.More, r.out.Scheduled = r.out.More || f.More, r.out.Scheduled || f.Scheduled

	s.locked(func() { t.scheduled = f.Scheduled })
	t.asked, t.dueAt = began, time.Time{}
	if f.Next > 0 {
		t.dueAt = began.Add(f.Next)
	}
	t.paused = t.ownControls(s.cfg.Hub, f.Paused)
	s.locked(func() {
		t.untold = false
		t.records = slices.DeleteFunc(slices.Clone(t.paused), func(c storeapi.Control) bool { return !c.IsRecord() })
	})
	if !f.More && !f.Scheduled && len(f.Due)+len(f.Closed)+len(keys) == 0 {
		for i := range f.Rows {
			q.skip = append(q.skip, f.Rows[i].ID)
		}
		slices.SortFunc(q.skip, func(a, b storeapi.RowID) int { return cmp.Compare(a.Lo, b.Lo) })
		t.answered = &q
	}
	return nil
}

// sumUp adds what is known of all tenants, asked just now or not.
func (s *Schemas) sumUp(r *round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tenants {
		r.out.Paused, t.told = append(r.out.Paused, t.paused...), t.paused
		if t.notes == "" && t.paused == nil {
			r.out.Paused = append(r.out.Paused, t.records...)
		}
		switch {
		case t.down:
			r.wakeIn(time.Until(t.until))
		case t.unchecked && !r.query.Peek:
			r.out.More = true // a Drain must not end before it has looked
			r.wakeIn(atOnce)
		case !t.dueAt.IsZero():
			r.wakeIn(time.Until(t.dueAt))
		}
	}
}

// ownControls names the controls of a tenant's table as a fetch does. The glance has the hub's pauses,
// which are about all schemas, while its records are about its own outbox.
func (t *tenant) ownControls(hub string, all []storeapi.Control) []storeapi.Control {
	if t.schema == hub {
		all = slices.DeleteFunc(all, func(c storeapi.Control) bool { return !c.IsRecord() })
	}
	return qualifyPauses(t.prefix, all)
}

// qualifyPauses leaves destinations as they are: they belong to no schema.
func qualifyPauses(prefix string, paused []storeapi.Control) []storeapi.Control {
	for i, c := range paused {
		if c.Kind == "topic" || c.Kind == storeapi.ControlBranch || c.Kind == storeapi.ControlBranches {
			paused[i].Name = prefix + paused[i].Name
		}
	}
	return paused
}

func sizeOf(rows []storeapi.Row) (n int64) {
	for i := range rows {
		n += int64(len(rows[i].Payload) + len(rows[i].Key.Key))
		for name, value := range rows[i].Headers {
			n += int64(len(name) + len(value))
		}
	}
	return n
}
