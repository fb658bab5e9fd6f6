package migrate_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	_ "github.com/postrider/postrider/store/sqlite" // for its driver
)

func TestMigrator_BesideTheVersionFence(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db"))
	testutil.Must(t, err)
	defer db.Close()
	ctx, m := t.Context(), migrate.New(db, outbox.SQLite, outbox.Names{}, outbox.MigrationOptions{})
	testutil.Must(t, second(m.Up(ctx)))
	for _, step := range []struct {
		change  string
		missing bool
		sum     int
	}{
		{"UPDATE outbox_version SET version = 4; INSERT INTO outbox_version VALUES (1000); DELETE FROM outbox_schema WHERE version >= 11", true, 1000 + outbox.SchemaVersion},
		{"DELETE FROM outbox_version WHERE version < 1000", false, 1000},
		{"DROP TABLE outbox_release; DELETE FROM outbox_schema WHERE version > 11", true, 1000 + outbox.SchemaVersion},
		{"DELETE FROM outbox_version WHERE version < 1000; DROP TABLE outbox_release; DROP TABLE outbox_schema", true, 1000 + outbox.SchemaVersion},
	} {
		change := step.change
		testutil.Must(t, second(db.ExecContext(ctx, change)))
		if states, err := m.Status(ctx); err != nil || slices.ContainsFunc(states, dbapi.Migration.Missing) != step.missing {
			t.Errorf("%s: status %v, %v", change, states, err)
		}
		testutil.Must(t, second(m.Up(ctx)))
		var sum int
		if err := db.QueryRowContext(ctx, "SELECT sum(version) FROM outbox_version").Scan(&sum); err != nil || sum != step.sum {
			t.Errorf("%s: the rows add up to %d, %v", change, sum, err)
		}
	}
	testutil.Must(t, second(db.ExecContext(ctx, "INSERT INTO outbox (topic) VALUES ('t')")))
	_, err = m.Down(ctx)
	var highest int
	testutil.Must(t, db.QueryRowContext(ctx, "SELECT max(version) FROM outbox_version").Scan(&highest))
	if !strings.Contains(fmt.Sprint(err), "would be lost") || highest != 1000 {
		t.Fatalf("down with an event: version %d, %v", highest, err)
	}
	testutil.Must(t, second(db.ExecContext(ctx, "DELETE FROM outbox")))
	testutil.Must(t, second(m.Down(ctx)))
	var left int
	if err := db.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_schema WHERE name LIKE 'outbox%'").Scan(&left); err != nil || left > 0 {
		t.Errorf("%d objects are left, %v", left, err)
	}
}
