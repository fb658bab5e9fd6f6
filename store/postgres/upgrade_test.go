package postgres

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// upgrade runs the migration to schema version 4 again.
func (s *setup) upgrade(t *testing.T) {
	t.Helper()
	s.Exec(t, "UPDATE {{version}} SET version = 4") // The migration skips tables of a later version.
	dir, err := outbox.Migrations(outbox.Postgres, s.names, outbox.MigrationOptions{})
	must(t, err)
	text, err := fs.ReadFile(dir, "00009_version4.sql")
	must(t, err)
	up, _, _ := strings.Cut(string(text), "-- +goose Down")
	s.pg.Exec(t, s.admin, up)
	s.Exec(t, fmt.Sprint("UPDATE {{version}} SET version = ", outbox.SchemaVersion))
}

func TestUpgrade_ARelayHasFloorsWithoutNewGrants(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, "REVOKE ALL ON SEQUENCE {{schema}}.outbox_id_seq FROM "+identifier(s.relayRole))
	s.Exec(t, "GRANT SELECT ON {{outbox}} TO "+identifier(s.monitorRole))
	s.Exec(t, "INSERT INTO {{outbox}} (topic) VALUES ('t')")
	s.upgrade(t)
	store := s.open(t)
	eventually(t, "floors", func() bool {
		floors, _, err := store.Floors(t.Context(), storeapi.FloorQuery{})
		must(t, err)
		return len(floors) == 1
	})
	const grants = `SELECT count(*) FROM pg_class c, aclexplode(c.relacl) a WHERE c.relname = 'outbox_id_seq' AND a.grantee <> c.relowner`
	if n := s.Count(t, grants); n != 1 {
		t.Errorf("%d privileges on the sequence, want only the relay's SELECT", n)
	}
}

func TestUpgrade_AHubGetsTheCurrentFunction(t *testing.T) {
	t.Parallel()
	hub := newEstate(t, newDatabase(t, databaseOption{})).hub
	const definition = `SELECT hashtext(pg_get_functiondef(oid)) FROM pg_proc WHERE proname = 'outbox_noting'`
	want := hub.Count(t, definition)
	hub.Exec(t, `CREATE OR REPLACE FUNCTION {{outbox_noting}}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'`)
	if hub.upgrade(t); hub.Count(t, definition) != want {
		t.Error("the migration and AttachSQL define different functions")
	}
}

func TestHub_CanBeRenamed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	tenant := e.tenant(t, "a")
	e.hub.db.SetMaxOpenConns(1) // This session has cached its plans when the hub is renamed.
	tenant.Exec(t, "INSERT INTO {{outbox}} (topic, payload) VALUES ('t', 'before')")
	e.hub.Exec(t, `ALTER SCHEMA {{schema}} RENAME TO "New. Hub"`)
	tenant.Exec(t, "INSERT INTO {{outbox}} (topic, payload) VALUES ('t', 'renamed')")
	e.attach(t, newSetup(t, option{in: e.hub.database, names: e.hub.names}))
	tenant.Exec(t, "INSERT INTO {{outbox}} (topic, payload) VALUES ('t', 'reused')")
	if n := tenant.Count(t, `SELECT count(*) FROM "New. Hub".outbox_note`); n != 3 {
		t.Errorf("the renamed hub has %d notes, want 3", n)
	}
	await(t, e.open(t, func(c *SchemasConfig) { c.Hub = "New. Hub" }), "before", "renamed", "reused")
}
