package storetest

import (
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/sql/schema"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/outbox"
)

// Fenced is [Caps].Fenced. It reads the version as the releases without branches do.
func (s SQL) Fenced(t testing.TB) bool {
	t.Helper()
	return s.Count(t, `SELECT max(version) FROM {{version}}`) > outbox.SchemaVersion+1
}

// RemoveFence is [Caps].RemoveFence.
func (s SQL) RemoveFence(t testing.TB) {
	t.Helper()
	s.Exec(t, schema.KeepVersion)
	s.Exec(t, schema.DeleteFence)
}

// CheckOtherVersions checks the fence on tables of version 4, and beside the row 5, as a restore of
// data into migrated tables leaves it. store is open on s.
func (s SQL) CheckOtherVersions(t testing.TB, store storeapi.Store) {
	t.Helper()
	splitter := store.(storeapi.Splitter)
	s.Exec(t, `UPDATE {{version}} SET version = 4`)
	setBranches(t, splitter, nil)
	_, err := splitter.SetBranches(t.Context(), "t", []string{"a"})
	if errclass.HintOf(err) != `run "postrider migrate up"` || s.Fenced(t) || len(s.Look(t).Controls) > 0 {
		t.Fatalf("on version 4: %v, controls %v", err, s.Look(t).Controls)
	}
	checker := store.(storeapi.BranchChecker)
	if err := checker.CheckBranches(t.Context()); !errclass.IsMisconfigured(err) {
		t.Errorf("the check on version 4: %v", err)
	}
	s.Exec(t, `UPDATE {{version}} SET version = 5`)
	if err := checker.CheckBranches(t.Context()); err != nil || s.Fenced(t) {
		t.Errorf("the check on version 5: %v, fenced %v", err, s.Fenced(t))
	}
	setBranches(t, splitter, []string{"a"})

	for _, branches := range [][]string{{"a"}, nil} {
		s.Exec(t, `INSERT INTO {{version}} (version) VALUES (5)`)
		setBranches(t, splitter, branches)
		if server, err := store.Open(t.Context()); err != nil || server.Schema != 5 || s.Fenced(t) != (branches != nil) {
			t.Errorf("with the branches %v: version %d, %v", branches, server.Schema, err)
		}
	}
}

// CheckLostFence checks that housekeeping writes the fence again, without any new event. It also
// checks that the fence replaces the row 5, and leaves the row of a later version.
func (s SQL) CheckLostFence(t testing.TB, store storeapi.Store) {
	t.Helper()
	later := s.Count(t, `SELECT coalesce(max(version), 0) FROM {{version}} WHERE version > 5`)
	raised := func(when string, err error) {
		t.Helper()
		if sum := s.Count(t, `SELECT sum(version) FROM {{version}}`); err != nil || sum != 1000+later {
			t.Errorf("%s: the versions add up to %d, %v", when, sum, err)
		}
	}
	splitter := store.(storeapi.Splitter)
	record(t, splitter, "t", "a")
	raised("after the first record", nil)
	record(t, splitter, "u", "a")
	record(t, splitter, "u")
	raised("after the removal of another record", nil)
	s.Exec(t, `INSERT INTO {{version}} (version) VALUES (5)`)
	_, err := store.Keep(t.Context())
	raised("after a restore and housekeeping", err)

	for _, branches := range [][]string{{"a", "b"}, nil} {
		setBranches(t, splitter, branches)
		s.RemoveFence(t)
		if _, err := store.Keep(t.Context()); err != nil || s.Fenced(t) != (branches != nil) {
			t.Errorf("with the branches %v: fenced %v, %v", branches, s.Fenced(t), err)
		}
	}
}

// CheckFencePrivileges checks a store whose role loses the privileges that only branches need.
func (s SQL) CheckFencePrivileges(t testing.TB, store storeapi.Store, revoke func()) {
	t.Helper()
	splitter := store.(storeapi.Splitter)
	setBranches(t, splitter, []string{"a"})
	tx := s.Begin(t)
	rows := tx.Insert(t, event("t", "k", 0))
	tx.Commit(t)
	revoke()
	if _, err := store.Open(t.Context()); err != nil {
		t.Fatalf("open: %v", err)
	}
	denied := func(what string, err error) {
		t.Helper()
		if !namesPrivilege.MatchString(fmt.Sprint(err)) || errclass.HintOf(err) != `run "postrider grants"` {
			t.Errorf("%s: %v (hint: %s)", what, err, errclass.HintOf(err))
		}
	}
	denied("the check", store.(storeapi.BranchChecker).CheckBranches(t.Context()))
	_, err := splitter.SetBranches(t.Context(), "u", []string{"a"})
	denied("a record beside the fence", err)
	setBranches(t, splitter, nil) // it cannot remove the fence
	s.RemoveFence(t)
	if len(s.Look(t).Controls) > 0 {
		t.Errorf("controls %v, want none", s.Look(t).Controls)
	}
	setBranches(t, splitter, nil) // it has no fence to remove
	_, err = splitter.SetBranches(t.Context(), "t", []string{"a"})
	denied("the first record", err)
	s.Pause(t, storeapi.BranchRecord("t", []string{"a"}))
	_, err = splitter.Split(t.Context(), toAll(rows, "a"))
	denied("a split without the fence", err)
	if x := s.Look(t); len(x.Pending) != 1 || x.Pending[0].Topic != "t" {
		t.Errorf("pending %v", x.Pending)
	}
}

var namesPrivilege = regexp.MustCompile(`INSERT.*_version|_version.*INSERT`)

// fencing skips the test unless the store keeps a version fence.
func (d *desk) fencing(t testing.TB) storeapi.Splitter {
	t.Helper()
	s := d.branched(t)
	if d.Caps.Fenced == nil {
		t.Skip("no earlier release opens this store")
	}
	return s
}

// fenceAgrees checks that the fence stands exactly if there is a record.
func (d *desk) fenceAgrees(t testing.TB, when string) {
	t.Helper()
	recorded := slices.ContainsFunc(d.Look(t).Controls, func(c storeapi.Control) bool { return c.Kind == storeapi.ControlBranches })
	if fenced := d.Caps.Fenced(t); fenced != recorded {
		t.Fatalf("%s: fenced %v, a record %v", when, fenced, recorded)
	}
}

func record(t testing.TB, s storeapi.Splitter, topic string, branches ...string) {
	t.Helper()
	waiting, err := s.SetBranches(t.Context(), topic, branches)
	for gaveWay(err) {
		waiting, err = s.SetBranches(t.Context(), topic, branches)
	}
	if err != nil || len(waiting) > 0 {
		t.Errorf("set branches %v of %s: waits for %v, %v", branches, topic, waiting, err)
	}
}

var fenceCases = []testcase{
	{"it stands from the first record to the last, and Open sees the true version", func(t *testing.T, d *desk) {
		s := d.fencing(t)
		before, err := d.Open(t.Context())
		if d.fenceAgrees(t, "at first"); err != nil {
			t.Fatal(err)
		}
		for _, step := range [][]string{{"t", "a"}, {"u", "a"}, {"t", "a", "b"}, {"v"}, {"t"}, {"u"}, {"u", "b"}} {
			record(t, s, step[0], step[1:]...)
			d.fenceAgrees(t, fmt.Sprint("after ", step))
			if now, err := d.Open(t.Context()); err != nil || now.Schema != before.Schema {
				t.Fatalf("after %v: version %d, want %d; %v", step, now.Schema, before.Schema, err)
			}
			d.fetch(t, storeapi.FetchQuery{})
		}
	}},
	{"a change that waits for copies leaves it as it is", func(t *testing.T, d *desk) {
		s := d.fencing(t)
		d.write(t, copiesFor("a", event("t", "k", 0))...)
		setBranches(t, s, []string{"b"}, "a")
		d.fenceAgrees(t, "without a record")
		setBranches(t, s, []string{"a"})
		setBranches(t, s, nil, "a")
		d.fenceAgrees(t, "with a record")
	}},
	{"a split or SetBranches writes it again if somebody has removed it", func(t *testing.T, d *desk) {
		s := d.fencing(t)
		setBranches(t, s, []string{"a"})
		if d.Caps.RemoveFence(t); d.Caps.Fenced(t) {
			t.Fatal("the fence was not removed")
		}
		split(t, s, toAll(d.write(t, event("t", "k", 0)), "a"))
		d.fenceAgrees(t, "after a split")
		d.Caps.RemoveFence(t)
		setBranches(t, s, []string{"a"})
		d.fenceAgrees(t, "after SetBranches")
	}},
	{"it agrees with the records after changes of two topics at once", func(t *testing.T, d *desk) {
		s, other := d.fencing(t), d.Connect(t).(storeapi.Splitter)
		a := []string{"a"}
		for round := range 8 {
			for _, step := range [][2][]string{{a, nil}, {nil, a}, {a, nil}, {a, a}, {nil, nil}, {a, a}, {nil, nil}} {
				var relays sync.WaitGroup
				relays.Go(func() { record(t, s, "t", step[0]...) })
				record(t, other, "u", step[1]...)
				relays.Wait()
				d.fenceAgrees(t, fmt.Sprint("round ", round, ", after ", step))
			}
		}
	}},
}
