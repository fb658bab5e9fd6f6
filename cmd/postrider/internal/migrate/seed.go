package migrate

import (
	"context"
	"fmt"
	"strings"

	"github.com/pressly/goose/v3/database"

	"github.com/postrider/postrider/outbox"
)

// The migrations insert seed rows: the lanes, the schema version, and the record of migrations.
// A schema-only dump has none of them, and a test cleaner deletes them. Tables that another
// tool made have no record at all. In these cases the catalog says which migrations were applied.

// seedRows stands for the seed rows in lists of migrations.
const seedRows = "seed rows"

// traces say for each migration but the inbox's how to recognize it, and which schema version
// it leaves. table is the last table that it makes.
var traces = []struct {
	migration int64
	table     string
	version   int
}{
	{1, "version", 1},
	{3, "hold", 1},
	{4, "outbox_audit", 2},
	{5, "outbox_tracked", 3},
}

// doorbellVersion is the migration that replaces the doorbell's function in PostgreSQL.
const doorbellVersion = 6

const selectNewDoorbell = `
SELECT EXISTS (SELECT FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace
	WHERE n.nspname = $1 AND p.proname = $2 AND p.prosrc LIKE '%TG_TABLE_SCHEMA%')`

// applied returns the applied migrations: the recorded ones, or those that the catalog shows
// if nothing is recorded.
func (m *Migrator) applied(ctx context.Context, f found) (applied map[int64]bool, recorded bool, err error) {
	applied, err = m.record.versions(ctx, m.db, f.record)
	if err != nil || len(applied) > 0 || !f.complete() {
		return applied, len(applied) > 0, err
	}
	for _, t := range traces {
		if !f.has(t.table) {
			return applied, false, nil
		}
		applied[t.migration] = true
		if f.inboxOurs {
			applied[inboxVersion] = true
		}
	}
	if m.dialect == outbox.Postgres {
		var replaced bool
		if err := m.db.QueryRowContext(ctx, selectNewDoorbell, m.names.Schema, m.bare("ring")).Scan(&replaced); err != nil {
			return nil, false, fmt.Errorf("list of functions: %w", err)
		}
		if replaced {
			applied[doorbellVersion] = true
		}
	}
	return applied, false, nil
}

// restoreRecord fills an empty record from the catalog. Without a record table the tables are
// another tool's, and none is made.
func (m *Migrator) restoreRecord(ctx context.Context, f found) (restored bool, err error) {
	applied, recorded, err := m.applied(ctx, f)
	if err != nil || recorded || !f.record || len(applied) == 0 {
		return false, err
	}
	if err := m.record.Insert(ctx, m.db, database.InsertRequest{Version: 0}); err != nil {
		return false, fmt.Errorf("record of migrations: %w", err)
	}
	var versions []int64
	for version := range applied {
		versions = append(versions, version)
	}
	return true, m.insertMissing(ctx, "outbox_schema", "version", versions)
}

// lanes is the number of rows in the table of lanes.
func (m *Migrator) lanes() int64 {
	if m.dialect == outbox.SQLite {
		return 1
	}
	return 256
}

// missingSeeds says whether rows of the lanes or the row of the schema version are missing.
func (m *Migrator) missingSeeds(ctx context.Context, f found) (lanes, version bool, err error) {
	if !f.complete() {
		return false, false, nil
	}
	var laneRows, versionRows int64
	query := m.names.Expand(m.dialect, "SELECT (SELECT count(*) FROM {{lane}}), (SELECT count(*) FROM {{version}})")
	if err := m.db.QueryRowContext(ctx, query).Scan(&laneRows, &versionRows); err != nil {
		return false, false, fmt.Errorf("%s: %w", seedRows, err)
	}
	return laneRows < m.lanes(), versionRows == 0, nil
}

// restoreSeeds inserts the seed rows that are missing and changes no existing row.
func (m *Migrator) restoreSeeds(ctx context.Context) (restored bool, err error) {
	f, err := m.look(ctx)
	if err != nil {
		return false, err
	}
	lanes, version, err := m.missingSeeds(ctx, f)
	if err != nil {
		return false, err
	}
	if lanes {
		all := make([]int64, m.lanes())
		for i := range all {
			all[i] = int64(i)
		}
		if err := m.insertMissing(ctx, "lane", "lane", all); err != nil {
			return false, err
		}
	}
	if version {
		newest := 1
		for _, t := range traces {
			if f.has(t.table) {
				newest = t.version
			}
		}
		if err := m.insertMissing(ctx, "version", "version", []int64{int64(newest)}); err != nil {
			return false, err
		}
	}
	restored, err = m.restoreRecord(ctx, f)
	return restored || lanes || version, err
}

// insertMissing inserts, in one statement, the keys that a table does not have.
func (m *Migrator) insertMissing(ctx context.Context, token, column string, keys []int64) error {
	values := make([]string, len(keys))
	for i, key := range keys {
		values[i] = fmt.Sprintf("(%d)", key)
	}
	query := " INTO {{" + token + "}} (" + column + ") VALUES " + strings.Join(values, ", ")
	if m.dialect == outbox.MySQL {
		query = "INSERT IGNORE" + query
	} else {
		query = "INSERT" + query + " ON CONFLICT DO NOTHING"
	}
	if _, err := m.db.ExecContext(ctx, m.names.Expand(m.dialect, query)); err != nil {
		return fmt.Errorf("%s of %s: %w", seedRows, m.bare(token), err)
	}
	return nil
}
