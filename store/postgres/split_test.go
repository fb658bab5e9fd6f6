package postgres

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/store/internal/branches"
)

// splitAll records the branches a and b for the topic of some rows, and gives both a copy of each.
func splitAll(t *testing.T, store storeapi.Splitter, rows []storeapi.Row) (refused []error) {
	t.Helper()
	split := splitOf(rows)
	_, err := onetopic.SetBranches(t.Context(), store, split.Topic, split.Branches)
	must(t, err)
	refused, err = onetopic.Split(t.Context(), store, split)
	must(t, err)
	return refused
}

func splitOf(rows []storeapi.Row) storeapi.Split {
	split := storeapi.Split{Topic: rows[0].Topic, Branches: []string{"a", "b"}}
	for _, r := range rows {
		split.Rows = append(split.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: split.Branches})
	}
	return split
}

func describeControls(controls []storeapi.Control) (out []string) {
	for _, c := range controls {
		out = append(out, c.Kind+" "+c.Name)
	}
	slices.Sort(out)
	return out
}

func TestSplit_OnAnAlteredTable(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.asOwner(t, `ALTER TABLE {{outbox}} ADD "Tenant" text, ADD n int GENERATED ALWAYS AS IDENTITY;
		CREATE FUNCTION {{outbox_sift}}() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN RETURN CASE WHEN NEW.key = ''skipped'' AND NEW.topic LIKE ''%b'' THEN NULL ELSE NEW END; END';
		CREATE TRIGGER sift BEFORE INSERT ON {{outbox}} FOR EACH ROW EXECUTE FUNCTION {{outbox_sift}}();
		ALTER TABLE {{outbox}} ADD once int UNIQUE DEFERRABLE INITIALLY DEFERRED;
		INSERT INTO {{outbox}} (topic, key, "Tenant", once) VALUES ('t', 'skipped', 'x', NULL), ('t', 'deferred', 'y', 1), ('t', 'k', 'z', NULL)`)
	store := s.open(t)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	if refused := splitAll(t, store, f.Rows); len(refused) != 3 || !errors.Is(refused[0], branches.ErrSuppressed) || refused[1] == nil || refused[2] != nil {
		t.Errorf("refused %v", refused)
	}
	all, copies := s.Count(t, `SELECT count(*) FROM {{outbox}}`), s.Count(t, `SELECT count(*) FROM {{outbox}} WHERE topic <> 't' AND "Tenant" = 'z' AND n = 3`)
	if all != 4 || copies != 2 {
		t.Errorf("%d rows, of which %d are copies with the added values", all, copies)
	}
}

// A trigger stops the split after it has inserted its copies.
func TestSplit_BlocksNoWriterButAChangeOfTheBranches(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store, rows := s.open(t), s.write(t, "k")
	_, err := onetopic.SetBranches(t.Context(), store, rows[0].Topic, []string{"a", "b"})
	must(t, err)
	s.asOwner(t, `CREATE FUNCTION {{outbox_gate}}() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS
			'BEGIN PERFORM pg_advisory_xact_lock(64); RETURN NULL; END';
		CREATE TRIGGER gate AFTER INSERT ON {{outbox}} FOR EACH ROW WHEN (NEW.topic LIKE '%@b') EXECUTE FUNCTION {{outbox_gate}}()`)
	gate, err := s.db.BeginTx(t.Context(), nil)
	must(t, err)
	defer gate.Rollback()
	_, err = gate.Exec(`SELECT pg_advisory_xact_lock(64)`)
	must(t, err)
	done := make(chan error, 1)
	go func() { _, err := onetopic.Split(t.Context(), store, splitOf(rows)); done <- err }()
	eventually(t, "the split waits", func() bool {
		return s.Count(t, `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`) == 1
	})
	s.put(t, "meanwhile")
	other := s.open(t)
	other.db.always = []setting{{"lock_timeout", "1"}}
	if waiting, err := onetopic.SetBranches(t.Context(), other, rows[0].Topic, nil); errclass.TroubleOf(err) != "database: locked" {
		t.Errorf("the record was changed during a split: waiting %v, %v", waiting, err)
	}
	must(t, gate.Rollback())
	must(t, <-done)
}

func tailBringsCopies(t *testing.T, s *setup) {
	store := s.open(t)
	s.put(t, "1", "2")
	x := whole(t, store)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	splitAll(t, store, f.Rows)
	x.rung(t, 1)
	f, err = fetchAll(t.Context(), store)
	must(t, err)
	slices.SortStableFunc(f.Rows, func(a, b storeapi.Row) int { return strings.Compare(a.Topic, b.Topic) })
	if got := x.next(t); len(got.Rows) != 4 || !reflect.DeepEqual(got.Rows, f.Rows) || fmt.Sprint(describeControls(got.Paused)) != "[branches t]" {
		t.Errorf("the stream has %d rows and the controls %v, and a fetch %d rows", len(got.Rows), got.Paused, len(f.Rows))
	}
}

func TestSchemas_BranchesBelongToOneSchemaAndLeaveItIdle(t *testing.T) {
	e, a, b := twoTenants(t)
	s := e.open(t)
	a.put(t, "a")
	b.put(t, "b")
	e.hub.put(t, "hub")
	for _, row := range await(t, s, "a", "b", "hub") {
		if string(row.Payload) != "b" {
			splitAll(t, s, []storeapi.Row{row})
		}
	}
	a.Pause(t, storeapi.Control{Kind: storeapi.ControlBranch, Name: naming.CopyTopic("t", "a")})
	e.hub.Pause(t, storeapi.Control{Kind: storeapi.ControlBranch, Name: naming.CopyTopic("t", "b")})
	rows := await(t, s, "a", "a", "b", "hub", "hub")
	inA := naming.SchemaPrefix(a.names.Schema) + "t"
	want := describeControls([]storeapi.Control{
		onetopic.Record(inA, nil), onetopic.Record(naming.SchemaPrefix(e.hub.names.Schema)+"t", nil),
		{Kind: storeapi.ControlBranch, Name: naming.CopyTopic(inA, "a")},
		{Kind: storeapi.ControlBranch, Name: naming.CopyTopic(naming.EverySchema+"t", "b")},
	})
	if got := describeControls(ask(t, s, storeapi.FetchQuery{}).Paused); !slices.Equal(got, want) {
		t.Errorf("controls %q, want %q", got, want)
	}
	deliver(t, s, rows)
	a.RemovePause(t, storeapi.ControlBranch, naming.CopyTopic("t", "a"))
	e.hub.RemovePause(t, storeapi.ControlBranch, naming.CopyTopic("t", "b"))
	e.rest(t, s)
	_, err := onetopic.SetBranches(t.Context(), s, inA, []string{"a", "b"})
	must(t, err)
	if n := e.hub.Count(t, `SELECT count(*) FROM {{outbox_note}}`); n != 0 {
		t.Errorf("%d notes after a call that changes nothing", n)
	}
}

func TestSchemas_ASplitFailsOnlyItself(t *testing.T) {
	e, a, b := twoTenants(t)
	s := e.open(t, impatient)
	a.put(t, "a")
	split := splitOf(await(t, s, "a"))
	eventually(t, "branches", func() bool {
		_, err := onetopic.SetBranches(t.Context(), s, split.Topic, split.Branches)
		return err == nil
	})

	unlock := a.lockOutbox(t)
	defer unlock()
	if _, err := onetopic.Split(t.Context(), s, split); err == nil {
		t.Error("a split in a locked schema has succeeded")
	}
	b.put(t, "b")
	await(t, s, "b")
	unlock()
	eventually(t, "the split", func() bool {
		ask(t, s, storeapi.FetchQuery{})
		_, err := onetopic.Split(t.Context(), s, split)
		return err == nil
	})
	await(t, s, "a", "a", "b")
	if got := e.hub.Look(t).Controls; len(got) > 0 {
		t.Errorf("the hub has the controls %v", got)
	}
}

// A relay repeats a failed change of branches, and reports it, for as long as it runs.
func TestSchemas_ASchemaThatIsGoneNeedsNoRecord(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	a.put(t, "a")
	split := splitOf(await(t, s, "a"))
	a.Exec(t, `DROP SCHEMA {{schema}} CASCADE`)
	eventually(t, "the end of the schema", func() bool {
		ask(t, s, storeapi.FetchQuery{})
		return s.tenant(a.names.Schema) == nil
	})
	for _, names := range [][]string{split.Branches, nil} {
		if waiting, err := onetopic.SetBranches(t.Context(), s, split.Topic, names); err != nil || len(waiting) > 0 {
			t.Errorf("branches %q: waiting %q, error %v", names, waiting, err)
		}
	}

	e.tenant(t, "a").put(t, "new")
	if _, err := onetopic.Split(t.Context(), s, splitOf(await(t, s, "new"))); !errors.Is(err, storeapi.ErrOtherBranches) {
		t.Errorf("a split in a new schema of that name, without a record: %v", err)
	}
}

func TestSplit_IsPlannedOnceForAConnection(t *testing.T) {
	t.Parallel()
	const splits = 3
	s := newSetup(t, option{})
	store := s.open(t, func(c *Config) { c.MaxConns = 1 })
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't', 'k' FROM generate_series(1, $1::int)`, splits)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	for i := range splits {
		splitAll(t, store, f.Rows[i:i+1])
	}
	var reused, planned int64
	must(t, store.db.run(t.Context(), nil, statement{
		sql:    "SELECT generic_plans, custom_plans FROM pg_prepared_statements WHERE statement = $1::text",
		params: []param{textParam(store.splitter.moveStatement(branches.PartOf(splitOf(f.Rows)), "", nil).sql)},
		row:    func(v [][]byte) error { reused, planned = int8Value(v[0]), int8Value(v[1]); return nil },
	}))
	if reused != splits || planned != 0 {
		t.Errorf("of %d splits, %d used the prepared plan and %d had their own", splits, reused, planned)
	}
}
