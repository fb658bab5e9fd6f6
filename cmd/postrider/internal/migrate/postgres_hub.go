package migrate

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/postgres"
)

// The outbox of a schema that is served by a pattern is attached to a hub. That is no
// numbered migration, since an outbox of any version may join or leave; the catalog says
// whether it was done.

// attachment stands for it in lists of migrations.
const attachment = "attachment to the hub"

// WithHub makes the migrator one of a schema that is attached to this hub, or of the hub
// itself; "" is none.
func (m *Migrator) WithHub(hub string) *Migrator {
	m.hub = hub
	return m
}

func (m *Migrator) isHub() bool { return m.hub != "" && m.hub == m.names.Schema }

// selectAttached tells whether both triggers of a schema are at work, and how many other
// schemas use the hub.
const selectAttached = `
SELECT count(*) FILTER (WHERE n.nspname = $1 AND t.tgenabled IN ('O', 'A')) = 2, count(DISTINCT n.oid) FILTER (WHERE n.nspname <> $1)
FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_class c ON c.oid = t.tgrelid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE t.tgfoid = (SELECT pg_catalog.to_regproc($2)::oid)`

func (m *Migrator) attached(ctx context.Context) (is bool, others int, err error) {
	hub := m.names
	hub.Schema = m.hub
	err = m.db.QueryRowContext(ctx, selectAttached, m.names.Schema, hub.Expand(m.dialect, "{{outbox_noting}}")).Scan(&is, &others)
	return is, others, err
}

// attach adds to ran what it did. It looks first, since making a trigger stops writers.
func (m *Migrator) attach(ctx context.Context, ran []string) ([]string, error) {
	if is, _, err := m.attached(ctx); err != nil || is {
		return ran, err
	}
	// The statements of one text are one transaction.
	if _, err := m.db.ExecContext(ctx, postgres.AttachSQL(m.names, m.hub)); err != nil {
		return ran, relay.Hint(fmt.Errorf("%s %q: %w", attachment, m.hub, err), `the hub is made by "postrider migrate up" with the pattern`)
	}
	return append(ran, attachment), nil
}

// downHub removes a hub that no schema needs any more.
func (m *Migrator) downHub(ctx context.Context) ([]string, error) {
	_, others, err := m.attached(ctx)
	if err != nil {
		return nil, err
	}
	if others > 0 {
		return nil, relay.Hint(fmt.Errorf("the hub is still used by %d schemas; nothing was changed in it", others), "remove their tables first")
	}
	ran, err := m.down(ctx)
	if err == nil {
		_, err = m.db.ExecContext(ctx, m.names.Expand(m.dialect, "DROP FUNCTION IF EXISTS {{outbox_noting}}(); DROP TABLE IF EXISTS {{outbox_note}}"))
	}
	return ran, err
}

// Schemas lists the schemas of a PostgreSQL database that can hold an outbox.
func Schemas(ctx context.Context, db *sql.DB) ([]string, error) {
	return sqldialect.Collect(ctx, db, `SELECT nspname FROM pg_catalog.pg_namespace
		WHERE nspname NOT LIKE 'pg\_%' AND nspname <> 'information_schema' ORDER BY nspname`, nil, sqldialect.Value[string])
}
