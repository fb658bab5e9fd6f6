package postgres

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// # A schema that fails
//
// A statement that one schema refuses, or that finds it locked, takes that schema down
// and fails no call. Nothing is asked of it for a while. Outcomes of its rows that were
// in flight are kept here, in their order, since the relay would settle nobody's
// until they are written.
//
//	up ── failure ──► down ── after its rest, in a fetch: open, write what is owed,
//	 ▲                  ▲                 tidy, fetch
//	 │                  └── failure ─────────┤
//	 └───────────────────────────────────────┘
//
// No row of it is read while something is owed, so nothing is sent twice or passes a
// held event. What is owed when the process ends, or the relay has no lanes left, is lost
// as in any crash: those events are sent again.

// tenant is the outbox of one schema. One that is dropped and made again, or renamed, is
// another tenant: its ids say nothing of the rows in flight.
type tenant struct {
	schema, prefix string
	table          int64  // the outbox's oid
	number         uint64 // the high half of its rows' ids

	attached atomic.Bool // it writes notes
	// opening has room for the one call that looks up or opens its store. Of two conversions,
	// the second would wait for the lock of the first, and take the schema down.
	opening chan struct{}

	sight // under Schemas.fetching

	// The rest is under Schemas.mu.
	store     *Store // nil until it is needed, and after a failure
	unchecked bool   // its notes may not tell all
	scheduled bool   // it has rows to promote
	kept      time.Time
	findings  []driver.Finding
	sequence  []driver.Finding // housekeeping renews these
	keepErr   error
	records   []storeapi.Control // of branches, as last seen
	told      []storeapi.Control // its pauses and records in the result of the last fetch
	untold    bool               // it has others, so the next fetch must visit it

	err   error // why it last went down
	down  bool
	rest  time.Duration
	until time.Time
	owed  []storeapi.Settlement
}

const (
	firstRest   = 100 * time.Millisecond
	longestRest = 10 * time.Second
	// restFactor keeps a schema that is slow to fail from taking more than about a tenth
	// of everybody's time.
	restFactor = 10
	// tenantTimeout ends a statement before the relay gives up the whole call, which would
	// not say whose fault it was.
	tenantTimeout = 20 * time.Second
)

// use does something with a tenant that is not down, and reports whether it was done.
// An error is the server's, not the tenant's.
func (s *Schemas) use(ctx context.Context, t *tenant, do func(*Store) error) (bool, error) {
	s.mu.Lock()
	skip := t == nil || t.down
	s.mu.Unlock()
	if skip {
		return false, nil
	}
	return s.try(ctx, t, do)
}

// try is use for a tenant that may be down.
func (s *Schemas) try(ctx context.Context, t *tenant, do func(*Store) error) (bool, error) {
	began := time.Now()
	store, err := s.storeOf(ctx, t)
	if err == nil {
		err = do(store)
	}
	if err == nil || ctx.Err() != nil || !blamesTenant(err) {
		return err == nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t.store, t.err, t.down = nil, err, true
	t.rest = min(max(2*t.rest, firstRest), longestRest)
	t.until = time.Now().Add(max(t.rest, restFactor*time.Since(began)))
	return false, nil
}

// blamesTenant reports whether the server is well and other schemas may be.
func blamesTenant(err error) bool {
	if _, connecting := errors.AsType[*pgconn.ConnectError](err); connecting || isStale(err) {
		return false
	}
	return sqlcode.Postgres(err) != sqlcode.None || errclass.IsMisconfigured(err) || errors.Is(err, errResult)
}

// storeOf opens a tenant's store, with all the checks of a single outbox.
func (s *Schemas) storeOf(ctx context.Context, t *tenant) (*Store, error) {
	select {
	case t.opening <- struct{}{}:
		defer func() { <-t.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s.mu.Lock()
	store := t.store
	s.mu.Unlock()
	if store != nil {
		return store, nil
	}
	c := s.cfg.of(t.schema)
	c.Doorbell, c.StatementTimeout = DoorbellOff, min(c.StatementTimeout, tenantTimeout)
	store, err := New(c)
	if err != nil {
		return nil, err
	}
	hub := s.hub.db.opened.Load()
	if hub == nil {
		return nil, errNotOpen
	}
	store.db.pool = s.hub.db.pool
	if s.hub.db.naming.Ended() {
		store.db.naming.End()
	}
	store.db.always = []setting{{"lock_timeout", milliseconds(s.cfg.LockTimeout)}}
	store.db.sql.bury = c.expand(queryBury(s.hub.db.cfg.expand("{{relay}}")))
	if t.schema != s.cfg.Hub {
		store.splitter.ofTenant = true
	}
	converts := s.converts.Load()
	server, err := store.Open(ctx)
	if err == nil && converts {
		err = store.Convert(ctx)
	}
	if err != nil {
		return nil, err
	}
	// A policy that comes later must be an error: an outbox that looks empty loses its note.
	store.policies.guardPolicies()
	// Its fetch says which table it has read and, in the hub's terms, on which server: see fetchFrom.
	open := store.db.opened.Load()
	identity := "to_regclass(" + c.literalName("{{outbox}}") + ")::oid || ' ' || split_part(" + hub.identity + ", '@', 1)"
	open.fetch = &fetchTexts{cfg: c, identity: identity, ofTenant: true}
	s.mu.Lock()
	defer s.mu.Unlock()
	if converts == s.converts.Load() { // otherwise the next call must convert it
		t.store = store
	}
	t.sequence = open.sequence
	t.findings = slices.DeleteFunc(server.Findings, func(f driver.Finding) bool {
		return slices.Contains(s.findings, f) || slices.Contains(t.sequence, f)
	})
	return store, nil
}

// where lists the tenants of which something is true, by schema. keep runs under s.mu.
func (s *Schemas) where(keep func(*tenant) bool) (list []*tenant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tenants {
		if keep(t) {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b *tenant) int { return cmp.Compare(a.schema, b.schema) })
	return list
}

// tenant returns nil for a schema that has none.
func (s *Schemas) tenant(schema string) *tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tenants[schema]
}

// locked runs do under s.mu.
func (s *Schemas) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// qualify makes a tenant's rows unique among those of all.
func (t *tenant) qualify(rows []storeapi.Row) []storeapi.Row {
	written, topic := "", t.prefix
	for i := range rows {
		if rows[i].Topic != written {
			written, topic = rows[i].Topic, t.prefix+rows[i].Topic
		}
		rows[i].ID.Hi, rows[i].Topic = t.number, topic
	}
	return rows
}

func (t *tenant) qualifyKeys(keys []storeapi.Key) []storeapi.Key {
	for i := range keys {
		keys[i].Topic = t.prefix + keys[i].Topic
	}
	return keys
}

// Troubles implements storeapi.MultiSchema.
func (s *Schemas) Troubles() (out []driver.SchemaTrouble) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tenants {
		if f := t.trouble(); f.Problem != "" {
			out = append(out, driver.SchemaTrouble{Schema: t.schema, Problem: errclass.CleanText(f.Problem, 1000), Hint: f.Hint, Served: !t.down})
		}
	}
	slices.SortFunc(out, func(a, b driver.SchemaTrouble) int { return cmp.Compare(a.Schema, b.Schema) })
	return out
}

// AnyLocked implements storeapi.MultiSchema.
func (s *Schemas) AnyLocked() bool {
	return len(s.where(func(t *tenant) bool { return t.down && errclass.IsLockTimeout(t.err) })) > 0
}

// OwesDeliveries implements storeapi.MultiSchema.
func (s *Schemas) OwesDeliveries() bool {
	delivers := func(batch storeapi.Settlement) bool { return len(batch.Delivered) > 0 }
	return len(s.where(func(t *tenant) bool { return slices.ContainsFunc(t.owed, delivers) })) > 0
}

// ForgetOwed implements storeapi.MultiSchema.
func (s *Schemas) ForgetOwed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tenants {
		t.owed = nil
	}
}

// trouble is the worst that is wrong with a tenant.
func (t *tenant) trouble() driver.Finding {
	switch {
	case t.down:
		return driver.Finding{Problem: t.err.Error(), Hint: errclass.HintOf(t.err)}
	case len(t.sequence) > 0:
		return t.sequence[0]
	case len(t.findings) > 0:
		return t.findings[0]
	case !t.attached.Load():
		return driver.Finding{
			Problem: "not attached to the hub: its events are looked for only every " + censusEvery.String(),
			Hint:    `run "postrider migrate up" with the pattern`,
		}
	case t.keepErr != nil:
		return driver.Finding{Problem: t.keepErr.Error(), Hint: errclass.HintOf(t.keepErr)}
	}
	return driver.Finding{}
}

// Settle implements storeapi.Store, with one transaction for each schema. Rows of a schema
// that is gone count as missed.
func (s *Schemas) Settle(ctx context.Context, batch storeapi.Settlement) (storeapi.Settled, error) {
	s.hub.db.pool.Settling(outcomes(&batch))
	parts := splitSettlement(batch)
	out := storeapi.Settled{Missed: outcomes(&batch)}
	var owing []*tenant
	for _, t := range s.where(func(t *tenant) bool { return parts[t.number] != nil }) {
		out.Missed -= outcomes(parts[t.number])
		var refused error
		done, err := s.use(ctx, t, func(store *Store) error {
			one, err := store.settleTenant(ctx, *parts[t.number])
			out.Missed, out.History = out.Missed+one.Missed, cmp.Or(out.History, one.History)
			out.Postponed += one.Postponed
			if err == nil && !t.attached.Load() { // in place of its trigger: a mark changes what is due
				return s.tidy(ctx, store)
			}
			if sqlcode.LacksSpace(err) { // the schema can still deliver and delete
				refused = err
				return nil
			}
			return store.settler.blameLockedRow(ctx, parts[t.number], err)
		})
		if err := cmp.Or(err, refused); err != nil {
			return storeapi.Settled{}, err
		}
		if !done {
			owing = append(owing, t)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range owing { // not before: after an error the relay brings it all again
		t.owed, t.down = append(t.owed, *parts[t.number]), true
	}
	return out, nil
}

func outcomes(b *storeapi.Settlement) int { return len(b.Delivered) + len(b.Marks) + len(b.Dead) }

// splitSettlement parts outcomes by the numbers of their tenants.
func splitSettlement(batch storeapi.Settlement) map[uint64]*storeapi.Settlement {
	parts := map[uint64]*storeapi.Settlement{}
	of := func(id storeapi.RowID) *storeapi.Settlement {
		if parts[id.Hi] == nil {
			parts[id.Hi] = &storeapi.Settlement{Fence: batch.Fence}
		}
		return parts[id.Hi]
	}
	for _, ref := range batch.Delivered {
		part := of(ref.ID)
		part.Delivered = append(part.Delivered, ref)
	}
	for _, ref := range batch.Dropped {
		part := of(ref.ID)
		part.Dropped = append(part.Dropped, ref)
	}
	for _, ref := range batch.Ignored {
		part := of(ref.ID)
		part.Ignored = append(part.Ignored, ref)
	}
	for _, mark := range batch.Marks {
		part := of(mark.ID)
		part.Marks = append(part.Marks, mark)
	}
	for _, death := range batch.Dead {
		part := of(death.ID)
		part.Dead = append(part.Dead, death)
	}
	return parts
}

// settleTenant is Settle, but does not give up the history for a lock: it has waited only
// a moment.
func (s *Store) settleTenant(ctx context.Context, batch storeapi.Settlement) (storeapi.Settled, error) {
	postponed := s.settler.postponeLockedDead(ctx, &batch)
	out, err := s.settler.attempt(ctx, batch, s.db.cfg.Retention != NoRetention)
	if blamesHistory(err) && sqlcode.Postgres(err) != sqlcode.LockTimeout {
		out, err = s.Settle(ctx, batch)
	} else {
		err = wrap("settle", err)
	}
	out.Postponed += postponed
	return out, err
}

// pay writes what is owed to a tenant. What Settle adds meanwhile is about rows that the
// calling fetch skips.
func (s *Schemas) pay(ctx context.Context, t *tenant, store *Store) error {
	var owed []storeapi.Settlement
	s.locked(func() { owed = t.owed })
	for _, batch := range owed {
		if _, err := store.settleTenant(ctx, batch); err != nil {
			return err
		}
		s.locked(func() { t.owed = t.owed[1:] })
	}
	return nil
}
