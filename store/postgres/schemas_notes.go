package postgres

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # Notes
//
// Each statement that changes a schema's outbox or pauses inserts, by a trigger, a note
// with the schema's name into one table of the hub. The note commits with the change,
// however late. Tidying removes only notes that it sees, and leaves one as long as the
// same snapshot shows an event. So:
//
//   - a schema without a note has no event, and is not asked;
//   - a schema whose notes are the same as before has not changed, since their ids never
//     come back.
//
// Notes say where to look and nothing else. They may be missing, where triggers were off
// or a schema was restored or renamed, and tidying writes them anew. It does so for each
// schema that the census (a look into the catalog) finds for the first time or without its
// trigger, and for each in its turn of housekeeping.
//
// The cost is that no tenant can write while the table of notes is unwritable. These
// alternatives were rejected:
//
//   - One query over all outboxes took 630 ms to plan for 500 schemas, and one locked table
//     would stop all tenants.
//   - A shared sequence shows neither which schema changed nor an operator's updates.
//   - A NOTIFY with the schema's name serializes commits, and is lost while no relay listens.
//   - With a flag row for each schema, a tenant's writers would queue for its lock.

// notes are the ids of the notes of each schema that has some.
type notes map[string]string

// manyNotes stands for more ids than are listed; they may have changed at any time.
const manyNotes = "many"

const (
	censusEvery = 10 * time.Second
	// tidyEvery is how often the notes of a schema that changes are tidied, and a tenth of
	// it where they are many.
	tidyEvery = time.Second
	// checksPerFetch is small, since a check opens the tenant and events wait meanwhile.
	checksPerFetch = 4
)

// readNotes adds to into.
func (s *Schemas) readNotes(into notes, pending bool) statement {
	return statement{sql: s.notesSQL, params: []param{boolParam(pending)}, row: func(v [][]byte) error {
		ids := string(v[1])
		if ids == "" {
			ids = manyNotes
		}
		into[string(v[0])] = ids
		return nil
	}}
}

// census brings the tenants in line with the catalog.
func (s *Schemas) census(ctx context.Context) error {
	type entry struct {
		table    int64
		attached bool
	}
	found, c := map[string]entry{}, s.hub.db.cfg
	err := s.hub.db.run(ctx, []setting{{"jit", "off"}}, statement{
		sql: queryCensus, params: []param{textParam(c.Names.Table), textParam(c.expand("{{outbox_noting}}"))},
		row: func(v [][]byte) error {
			if schema := string(v[0]); s.cfg.serves(schema) {
				found[schema] = entry{int8Value(v[1]), boolValue(v[2])}
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	s.counted = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	// Where checking them takes longer than from one census to the next, beginning again
	// at once would never let a Drain end.
	checking := false
	for _, t := range s.tenants {
		checking = checking || t.unchecked && !t.down
	}
	tenants := make(map[string]*tenant, len(found))
	for schema, e := range found {
		t := s.tenants[schema]
		if t == nil || t.table != e.table {
			s.numbers++
			t = &tenant{
				schema: schema, prefix: naming.SchemaPrefix(schema), table: e.table, number: s.numbers,
				opening: make(chan struct{}, 1), unchecked: true,
			}
			// Due at once, and in another order at each start: a Drain may have time for a few only.
			t.kept = s.counted.Add(-s.keepRound() - rand.N(time.Hour))
		}
		t.unchecked = t.unchecked || t.attached.Load() != e.attached || !e.attached && !checking
		t.attached.Store(e.attached)
		tenants[schema] = t
	}
	s.tenants = tenants
	return nil
}

// meet deals with notes of schemas that are not known: they are new, or gone.
func (s *Schemas) meet(ctx context.Context, noted notes) error {
	var strangers []string
	for schema := range noted {
		if s.tenant(schema) == nil && s.cfg.serves(schema) {
			strangers = append(strangers, schema)
		}
	}
	if len(strangers) == 0 {
		return nil
	}
	if err := s.census(ctx); err != nil {
		return err
	}
	return s.hub.db.run(ctx, asyncSettings, statement{
		sql: s.hub.db.cfg.expand(queryOrphans), params: []param{texts(strangers), textParam(s.cfg.Names.Table)},
	})
}

// tend does a bounded piece of what keeps the notes true and few.
func (s *Schemas) tend(ctx context.Context) error {
	now := time.Now()
	if now.Sub(s.counted) >= censusEvery {
		if err := s.census(ctx); err != nil {
			return err
		}
	}
	due := s.where(func(t *tenant) bool { return !t.down && (t.unchecked || t.untidy(now)) })
	slices.SortStableFunc(due, func(a, b *tenant) int { return a.tidied.Compare(b.tidied) })
	checks, others := checksPerFetch, tenantsPerCall
	for _, t := range due {
		left, check := &others, t.unchecked // only a fetch writes it
		if check {
			left = &checks
		}
		if *left--; *left < 0 {
			continue
		}
		right := t.notes
		var records []storeapi.Control
		done, err := s.use(ctx, t, func(store *Store) error {
			st := s.tidying(store, check)
			st.row = func([][]byte) error { right = ""; return nil } // one that another relay held may be left
			return wrap("tidy notes", store.db.run(ctx, asyncSettings, st, t.readRecords(store, &records)))
		})
		if err != nil {
			return err
		}
		if done {
			t.tidied, t.tidiedNotes = now, right
			s.locked(func() { t.unchecked, t.records = false, records })
		}
	}
	return nil
}

func (v *sight) untidy(now time.Time) bool {
	if v.notes == manyNotes {
		return now.Sub(v.tidied) >= tidyEvery/10
	}
	return v.notes != "" && v.notes != v.tidiedNotes && now.Sub(v.tidied) >= tidyEvery
}

// tidy writes a schema's note anew: every relay will look at it if it has events.
func (s *Schemas) tidy(ctx context.Context, store *Store) error {
	return wrap("tidy notes", store.db.run(ctx, asyncSettings, s.tidying(store, true)))
}

func (s *Schemas) tidying(store *Store, anew bool) statement {
	sql := store.db.cfg.expand(queryTidy(s.hub.db.cfg.expand("{{outbox_note}}")))
	return statement{sql: sql, params: []param{textParam(store.db.cfg.Names.Schema), boolParam(anew)}}
}
