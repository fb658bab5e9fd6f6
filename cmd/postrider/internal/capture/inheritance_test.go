package capture_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestSelect_ReportsEachChildUntilItIsCapturedOrLeftOut(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events" + eventColumns + "; CREATE TABLE events_may () INHERITS (events)")
	if r := rollOut(t, d, events()); len(r.Skipped) != 1 || !strings.Contains(r.Skipped[0].Error(), "events_may inherits from public.events") {
		t.Errorf("the installation reports %v", r.Skipped)
	}
	d.Exec("CREATE TABLE archive () INHERITS (events_may); INSERT INTO events_may VALUES ('1', 't', 'k', 'missed')")
	testutil.Must(t, d.Coverage().Record(t.Context(), wantHealth(t, d, 2, 0, events())))

	entries := []config.Capture{pattern(t, d, "events.*"), {Pattern: `public\.archive`, Except: `public\.archive`}}
	rollOut(t, d, entries...)
	wantHealth(t, d, 0, 1, entries...)
	d.Exec("INSERT INTO events_may VALUES ('2', 't', 'k', 'p')")
	ofParent, err := d.CopyRows(t.Context(), events(), "0", "TRUE", "id")
	testutil.Must(t, err)
	d.Exec(ofParent) // the parent has no row of its own
	captured(t, d, 1)
}

// The test makes a chunk as TimescaleDB does.
func TestInstallation_NeverPrunesTheCopyOfATrigger(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events" + eventColumns)
	rollOut(t, d, events())
	var trigger string
	testutil.Must(t, d.SQL.QueryRow("SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'events'::regclass").Scan(&trigger))
	d.Exec("CREATE TABLE events_chunk () INHERITS (events); " + strings.Replace(trigger, " ON public.events ", " ON events_chunk ", 1))

	for _, entry := range []config.Capture{events(), pattern(t, d, "events.*")} {
		if r := rollOut(t, d, entry); len(r.Skipped) > 0 {
			t.Errorf("the installation reports %v", r.Skipped)
		}
		wantHealth(t, d, 0, 0, entry)
	}
	pruning, err := d.Installation(t.Context(), []config.Capture{events()}, true)
	testutil.Must(t, err)
	testutil.Must(t, d.Apply(t.Context(), pruning))
	d.Exec("INSERT INTO events_chunk VALUES ('1', 't', 'k', 'p')")
	captured(t, d, 1)

	d.Exec("DELETE FROM postrider; CREATE TABLE archive () INHERITS (events); INSERT INTO archive VALUES ('2', 't', 'k', 'p')")
	backfill, err := d.CopyRows(t.Context(), events(), "0", "TRUE", "tableoid, ctid")
	testutil.Must(t, err)
	d.Exec(backfill) // it takes the chunk's row, and not the other child's
	captured(t, d, 1)
}
