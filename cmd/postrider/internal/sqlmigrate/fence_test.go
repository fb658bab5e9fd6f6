package sqlmigrate_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/sqlmigrate"
	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	_ "github.com/postrider/postrider/store/sqlite" // for its driver
)

func TestMigrator_BesideTheVersionFence(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db"))
	testutil.Must(t, err)
	defer db.Close()
	ctx, m := t.Context(), sqlmigrate.New(db, outbox.SQLite, outbox.Names{}, outbox.MigrationOptions{})
	testutil.Must(t, second(m.Up(ctx)))
	for _, change := range []string{
		"UPDATE outbox_version SET version = 4; INSERT INTO outbox_version VALUES (1000); DELETE FROM outbox_schema WHERE version = 11",
		"DELETE FROM outbox_version WHERE version < 1000",
	} {
		testutil.Must(t, second(db.ExecContext(ctx, change)))
		if states, err := m.Status(ctx); err != nil || !slices.ContainsFunc(states, dbapi.Migration.Missing) {
			t.Errorf("%s: status %v, %v", change, states, err)
		}
		testutil.Must(t, second(m.Up(ctx)))
		var sum int
		if err := db.QueryRowContext(ctx, "SELECT sum(version) FROM outbox_version").Scan(&sum); err != nil || sum != 1000+outbox.SchemaVersion {
			t.Errorf("%s: the rows add up to %d, %v", change, sum, err)
		}
	}
	_, err = m.Down(ctx)
	_, remedy, found := strings.Cut(relay.HintOf(err), " and run ")
	if !found || !strings.Contains(fmt.Sprint(err), "has branches") {
		t.Fatalf("down: %v", err)
	}
	testutil.Must(t, second(db.ExecContext(ctx, remedy)))
	testutil.Must(t, second(m.Down(ctx)))
}
