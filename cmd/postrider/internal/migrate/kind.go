package migrate

import (
	"context"
	"database/sql"
	"errors"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// kind is what migrating needs from a database besides its SQL dialect.
type kind struct {
	// guard is the SQL that starts the way down, and guardFailed recognizes its error.
	guard       string
	guardFailed func(err error) bool
	// exclusively runs f while no other run migrates the same tables.
	exclusively func(m *Migrator, ctx context.Context, f func() error) error

	// The other functions are optional.

	// explain adds the cause to an error, such as a server that is too old.
	explain func(ctx context.Context, db *sql.DB, err error) error
	// makeSchema creates the schema of the tables if it is missing.
	makeSchema func(m *Migrator, ctx context.Context) error
	// holders describes the sessions that keep the tables locked.
	holders func(m *Migrator, ctx context.Context) string
	// laterTraces adds the applied migrations up to schema version 4 that created no table.
	laterTraces func(m *Migrator, ctx context.Context, applied map[int64]bool) error
	// fitsVersion5 reports whether tables of schema version 4 lack nothing of version 5 but its number.
	fitsVersion5 func(ctx context.Context, m *Migrator, applied map[int64]bool) (bool, error)
	// triggerState describes the step that removes or restores the triggers.
	triggerState func(s triggerSwitch, ctx context.Context) (dbapi.Migration, error)
	// takeOverView keeps the health view working after a rotation of logins.
	takeOverView func(ctx context.Context, m *Migrator) (changed bool, err error)
	// afterDown removes what the numbered migrations did not create.
	afterDown func(m *Migrator, ctx context.Context) error
	// exposure finds the roles that have privileges on the tables by default.
	exposure func(ctx context.Context, db *sql.DB, names outbox.Names) ([]doctor.Finding, error)
	// checkVisible refuses tables that only look empty to this user. It may be nil.
	checkVisible func(ctx context.Context, db *sql.DB, tables ...string) error
}

var kinds = map[outbox.Dialect]kind{outbox.Postgres: postgresKind, outbox.MySQL: mysqlKind, outbox.SQLite: sqliteKind}

// exclusively runs f under the migration lock, and names the cause of a failure if that is a
// server that is too old, or a lock timeout.
func (m *Migrator) exclusively(ctx context.Context, f func() error) error {
	if m.unknown != nil {
		return m.unknown
	}
	err := m.kind.exclusively(m, ctx, f)
	if m.kind.explain != nil {
		err = m.kind.explain(ctx, m.db, err)
	}
	if !m.sql.IsLockTimeout(err) {
		return err
	}
	hint := "run it again"
	if m.kind.holders != nil {
		if who := m.kind.holders(m, ctx); who != "" {
			hint = "run it again, or end first what holds the tables: " + who
		}
	}
	return relay.Hint(errors.New("the tables are locked by other sessions: gave up after 3s so that writers do not wait; nothing was changed"), hint)
}
