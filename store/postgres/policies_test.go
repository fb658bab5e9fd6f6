package postgres

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

// asOwner runs statements in which /relay/ and /writer/ stand for the roles.
func (s *setup) asOwner(t *testing.T, sql string) {
	t.Helper()
	s.Exec(t, strings.NewReplacer("/relay/", identifier(s.relayRole), "/writer/", identifier(s.writerRole)).Replace(sql))
}

func TestOpen_AcceptsOnlyPoliciesThatShowEveryRow(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `ALTER TABLE {{outbox}} ENABLE ROW LEVEL SECURITY; ALTER TABLE {{version}} ENABLE ROW LEVEL SECURITY;
		CREATE POLICY reads ON {{version}} FOR SELECT USING (true)`)
	store := s.store(t)
	const all = "TO /relay/ USING (true)"
	for _, c := range []struct {
		accepted bool
		policies []string
	}{
		{true, []string{all}},
		{true, []string{"USING (true) WITH CHECK (true)"}},
		{true, []string{all, "USING (topic = 'a')"}},
		{true, []string{all, "AS RESTRICTIVE TO /writer/ USING (false)"}},
		{true, []string{"FOR SELECT USING (true)", "FOR INSERT WITH CHECK (true)", "FOR UPDATE USING (true)", "FOR DELETE USING (true)"}},
		{false, []string{"TO /writer/ USING (true)"}},
		{false, []string{"USING (topic = 't')"}},
		{false, []string{"FOR SELECT USING (true)"}},
		{false, []string{"WITH CHECK (true)"}},
		{false, []string{"USING (true) WITH CHECK (topic = 't')"}},
		{false, []string{"AS RESTRICTIVE USING (true)"}},
		{false, []string{all, "AS RESTRICTIVE FOR DELETE USING (topic = 't')"}},
	} {
		for i, policy := range c.policies {
			s.asOwner(t, "CREATE POLICY p"+strings.Repeat("x", i)+" ON {{outbox}} "+policy)
		}
		_, err := store.Open(t.Context())
		switch {
		case c.accepted && err == nil:
			s.insert(t, 2)
			s.deliverAll(t, store, 2)
		case c.accepted || !errclass.IsMisconfigured(err) || !strings.Contains(errclass.HintOf(err), "CREATE POLICY"):
			t.Errorf("%q: accepted should be %v: %v", c.policies, c.accepted, err)
		}
		for i := range c.policies {
			s.Exec(t, "DROP POLICY p"+strings.Repeat("x", i)+" ON {{outbox}}")
		}
	}
}

// deliverAll fetches and settles the n events of the outbox.
func (s *setup) deliverAll(t *testing.T, store *Store, n int) {
	t.Helper()
	f, err := fetchAll(t.Context(), store)
	if err != nil || len(f.Rows) != n {
		t.Fatalf("%d of %d rows, %v", len(f.Rows), n, err)
	}
	if _, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)}); err != nil {
		t.Fatal(err)
	}
	if left := s.Count(t, `SELECT count(*) FROM {{outbox}}`); left != 0 {
		t.Fatalf("%d rows are left", left)
	}
}

func TestSchemas_NoticeAPolicyThatStopsShowingEveryRow(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	a, b := e.tenant(t, "a"), e.tenant(t, "b")
	a.asOwner(t, `ALTER TABLE {{outbox}} ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON {{outbox}} TO /relay/ USING (true);
		CREATE POLICY writes ON {{outbox}} FOR INSERT TO /writer/ WITH CHECK (true)`)
	s := e.open(t)
	a.put(t, "shown")
	deliver(t, s, await(t, s, "shown"))

	a.Exec(t, `ALTER POLICY p ON {{outbox}} USING (false)`)
	a.put(t, "hidden")
	b.put(t, "b")
	deliver(t, s, await(t, s, "b"))
	if trouble := troubleOf(s, a); !strings.Contains(trouble.Problem, "row-level security") {
		t.Errorf("%+v", trouble)
	}
	a.Exec(t, `ALTER POLICY p ON {{outbox}} USING (true)`)
	deliver(t, s, await(t, s, "hidden"))
}

func TestKeep_NoticesRowLevelSecurityThatComesAfterOpen(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	refused := func(what string, err error) {
		t.Helper()
		if err == nil || errclass.IsMisconfigured(err) || errclass.TroubleOf(err) != "database: row-level security" ||
			!strings.Contains(errclass.HintOf(err), "CREATE POLICY") {
			t.Errorf("%s: %v", what, err)
		}
	}
	s.insert(t, 2)
	s.Exec(t, `ALTER TABLE {{outbox}} ENABLE ROW LEVEL SECURITY`)
	_, err := store.Keep(t.Context())
	refused("keep", err)
	_, err = fetchAll(t.Context(), store)
	refused("fetch", err)
	_, err = store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, nil)
	refused("claim", err)

	s.Exec(t, `CREATE POLICY p ON {{outbox}} USING (true)`)
	s.deliverAll(t, store, 2)
	if _, err := store.Keep(t.Context()); err != nil {
		t.Error(err)
	}

	// A relay that does no housekeeping notices the policy by the rows that it cannot settle.
	s.insert(t, 1)
	s.Exec(t, `DROP POLICY p ON {{outbox}}; CREATE POLICY p ON {{outbox}} FOR SELECT USING (true)`)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	if out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)}); err != nil || out.Missed != 1 {
		t.Fatalf("%+v, %v", out, err)
	}
	_, err = fetchAll(t.Context(), store)
	refused("fetch after a missed row", err)
	s.Exec(t, `ALTER TABLE {{outbox}} DISABLE ROW LEVEL SECURITY`)
	s.deliverAll(t, store, 1)
}
