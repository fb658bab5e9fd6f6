package capture_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func rollOut(t *testing.T, d capturetest.Database, entries ...config.Capture) capture.Rollout {
	t.Helper()
	r, err := d.Coverage().Rollout(t.Context(), entries, true)
	testutil.Must(t, err)
	testutil.Must(t, r.Refusal)
	testutil.Must(t, d.Apply(t.Context(), r.Statements))
	return r
}

func wantHealth(t *testing.T, d capturetest.Database, uncaptured, missed int, entries ...config.Capture) capture.Health {
	t.Helper()
	h, err := d.Coverage().Health(t.Context(), entries)
	if err != nil || h.Unchecked != nil || len(h.Uncaptured) != uncaptured || len(h.Missed) != missed || len(h.Misfits) > 0 {
		t.Fatalf("want %d uncaptured tables and %d with missed rows, got %v, %v, %v", uncaptured, missed, h.Losses(), h.Unchecked, err)
	}
	return h
}

// dropTriggers removes the triggers behind Postrider's back.
func dropTriggers(t *testing.T, d capturetest.Database) {
	t.Helper()
	d.Install()
}

// pattern selects tables of the test's own schema, because MySQL's tests share a server.
func pattern(t *testing.T, d capturetest.Database, names string) config.Capture {
	t.Helper()
	schema, err := d.Schema(t.Context())
	testutil.Must(t, err)
	c := events()
	c.Table, c.Pattern = "", schema+`\.`+names
	return c
}

const eventColumns = " (id varchar(36), t text, k text, p text)"

func TestHealth_ReportsAGapUntilItIsClosed(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		d.Exec("CREATE TABLE events" + eventColumns + "; INSERT INTO events VALUES ('old', 't', 'k', 'p')")
		wantHealth(t, d, 1, 0, events())
		rollOut(t, d, events())
		wantHealth(t, d, 0, 0, events()) // a first installation owes nothing

		d.Exec("DROP TABLE events; CREATE TABLE events" + eventColumns)
		testutil.Must(t, d.Coverage().Record(t.Context(), wantHealth(t, d, 1, 0, events())))
		rollOut(t, d, events())
		wantHealth(t, d, 0, 0, events()) // the new table had no row

		dropTriggers(t, d)
		d.Exec("INSERT INTO events VALUES ('gone', 't', 'k', 'p'); DELETE FROM events")
		rollOut(t, d, events())
		wantHealth(t, d, 0, 1, events())
		b, err := d.Coverage().NewBackfill(t.Context(), []config.Capture{events()}, nil)
		testutil.Must(t, err)
		testutil.Must(t, b.Dismiss(t.Context()))
		wantHealth(t, d, 0, 0, events())

		dropTriggers(t, d)
		d.Exec("INSERT INTO events VALUES ('seen by a relay', 't', 'k', 'p')")
		testutil.Must(t, d.Coverage().Record(t.Context(), wantHealth(t, d, 1, 0, events())))
		d.Install(events()) // as a migration would, which records nothing
		wantHealth(t, d, 0, 1, events())
	})
}

func TestRollout_KnowsAnEarlierReleasesCaptureByItsEvents(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		d.Exec("CREATE TABLE events" + eventColumns)
		d.Install(events())
		d.Exec("INSERT INTO events VALUES ('1', 't', 'k', 'p')")
		dropTriggers(t, d)
		rollOut(t, d, events())
		wantHealth(t, d, 0, 1, events())
	})
}

func TestRollout_CoversTheLaterTablesOfAPattern(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) { playTenants(t, d, 14) })
}

func TestRollout_CoversHundredsOfTenants(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) { playTenants(t, d, 300) })
}

func playTenants(t *testing.T, d capturetest.Database, tenants int) {
	all := pattern(t, d, ".*") // it matches Postrider's tables too
	all.Except = `.*\.ARCHIVE`
	d.Exec("CREATE TABLE archive (id int); CREATE TABLE first" + eventColumns + "; INSERT INTO first VALUES ('old', 't', 'k', 'p')")
	rollOut(t, d, all)
	wantHealth(t, d, 0, 0, all)

	for i := range tenants {
		d.Exec(fmt.Sprintf("CREATE TABLE tenant_%d%s; INSERT INTO tenant_%[1]d VALUES ('%[1]d', 't', 'k', 'p')", i, eventColumns))
	}
	d.Exec("CREATE TABLE unused" + eventColumns + "; CREATE TABLE unfit (id int); DROP TABLE first")
	h := wantHealth(t, d, tenants+2, 0, all)
	if losses := h.Losses(); len(losses) != 11 || !strings.HasPrefix(losses[10].Problem, fmt.Sprint(tenants-8, " more")) {
		t.Errorf("the report is %v", losses)
	}
	if r := rollOut(t, d, all); len(r.Skipped) != 1 || !strings.Contains(r.Skipped[0].Error(), "unfit") {
		t.Errorf("skipped %v", r.Skipped)
	}
	d.Exec("DROP TABLE unfit")
	wantHealth(t, d, 0, tenants, all)
	if filled := backfill(t, d, all, nil); len(filled) != tenants {
		t.Errorf("%d tables were filled", len(filled))
	}
	wantHealth(t, d, 0, 0, all)
	if events, err := d.Newest(t.Context(), 1000); err != nil || len(events) != tenants {
		t.Errorf("%d events, want %d: %v", len(events), tenants, err)
	}
}

func TestHealth_ReportsATableThatOnlyAPatternWithoutColumnsMatches(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		watch, later := config.Capture{Pattern: pattern(t, d, "events.*").Pattern}, events()
		d.Exec("CREATE TABLE events" + eventColumns)
		if d.Dialect() == outbox.Postgres {
			d.Exec("DROP TABLE events; CREATE TABLE events" + eventColumns + " PARTITION BY LIST (t); CREATE TABLE events_t PARTITION OF events DEFAULT")
		}
		rollOut(t, d, events(), watch)
		wantHealth(t, d, 0, 0, events(), watch)
		later.Table = "events_later"
		d.Exec("CREATE TABLE events_later" + eventColumns + "; INSERT INTO events_later VALUES ('1', 't', 'k', 'p')")
		wantHealth(t, d, 1, 0, events(), watch)
		rollOut(t, d, events(), later, watch)
		wantHealth(t, d, 0, 1, events(), later, watch)
	})
}

func TestRollout_CoversTheOtherTenantsWhileAMigrationIsUnderWay(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		all := pattern(t, d, "tenant_.*")
		d.Exec("CREATE TABLE tenant_early" + eventColumns + "; CREATE TABLE tenant_late" + eventColumns)
		rollOut(t, d, all)
		d.Exec("ALTER TABLE tenant_early RENAME COLUMN p TO body")
		all.Payload = "body"
		if r := rollOut(t, d, all); len(r.Skipped) != 1 || !strings.Contains(r.Skipped[0].Error(), "tenant_late") {
			t.Errorf("skipped %v", r.Skipped)
		}
		d.Exec("INSERT INTO tenant_early VALUES ('1', 't', 'k', 'early'); INSERT INTO tenant_late VALUES ('2', 't', 'k', 'late')")
		captured(t, d, 2)
	})
}

// A tenant is often made from a dump of another, whose trigger then calls the same function.
func TestRollout_ReplacesATriggerThatWasCopiedWithItsTable(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	all := pattern(t, d, "tenant_.*")
	d.Exec("CREATE TABLE tenant_first" + eventColumns)
	for _, name := range []string{"tenant_second", "tenant_third"} {
		rollOut(t, d, all)
		var definition string
		testutil.Must(t, d.SQL.QueryRow("SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'tenant_first'::regclass").Scan(&definition))
		d.Exec("CREATE TABLE " + name + eventColumns + ";" + strings.Replace(definition, "tenant_first", name, 1))
	}
	all.Headers = []string{"k"} // the original is replaced too
	rollOut(t, d, all)
	wantHealth(t, d, 0, 0, all)
	var functions int
	if err := d.SQL.QueryRow("SELECT count(*) FROM pg_proc WHERE proname ~ '^postrider_capture_'").Scan(&functions); err != nil || functions != 3 {
		t.Errorf("%d functions: %v", functions, err)
	}
}

func TestRollout_KnowsItsTablesUnderAnotherNameOfTheSchema(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	rename := func(from, to string) {
		d.Exec("ALTER SCHEMA " + from + " RENAME TO " + to + "; SET search_path = " + to)
		var err error
		d.Database, err = capture.New(d.SQL, outbox.Postgres, outbox.Names{Schema: to, Prefix: "postrider"})
		testutil.Must(t, err)
	}
	numberedTable(t, d)
	rename("public", "restored")
	dropTriggers(t, d)
	insertRows(d, "a", 1, 1)
	rollOut(t, d, events())
	wantHealth(t, d, 0, 1, events())
	rename("restored", "again")
	rollOut(t, d, events())
	backfill(t, d, events(), nil)
	wantWaiting(t, d, 1)
	wantHealth(t, d, 0, 0, events())
}

func TestHealth_NeedsNoQueryForEachTable(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "mariadb")
	all := pattern(t, d, "tenant_.*")
	selects := func() (n int) {
		testutil.Must(t, d.SQL.QueryRow("SHOW SESSION STATUS LIKE 'Com_select'").Scan(new(string), &n))
		return n
	}
	var queries []int
	for i := range 5 {
		d.Exec(fmt.Sprint("CREATE TABLE tenant_", i, eventColumns))
		rollOut(t, d, all)
		before := selects()
		wantHealth(t, d, 0, 0, all)
		queries = append(queries, selects()-before)
	}
	if queries[0] == 0 || queries[4] != queries[0] {
		t.Errorf("the checks made %v queries", queries)
	}
}
