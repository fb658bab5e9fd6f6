package postgres

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

// The same server on the same timeline, at an earlier moment: its sequence gives
// the ids again that a relay has in memory as other events.
func TestRestore_OfAVolumeSnapshotIsNoticed(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{pg: testenv.StartPostgres(t, testenv.PGConfig{})})
	s := newSetup(t, option{in: d})
	store := s.open(t)
	s.insert(t, 10)
	known := ""
	fetched := func(what string, change bool) {
		t.Helper()
		server := ""
		eventually(t, "fetch "+what, func() bool { f, err := fetchAll(t.Context(), store); server = f.Server; return err == nil })
		if known != "" && (server != known) != change {
			t.Errorf("%s the server is %q, was %q", what, server, known)
		}
		known = server
	}
	fetched("at first", false)
	d.pg.Stop()
	restore := d.pg.Snapshot()
	d.pg.Start()
	fetched("after a restart", false)
	s.insert(t, 10000)
	fetched("later", false)
	d.pg.Kill()
	d.pg.Start()
	fetched("after a crash", false)
	d.pg.Stop()
	restore()
	d.pg.Start()
	fetched("after a restore", true)
	if server, err := store.Open(t.Context()); err != nil || server.Identity != known {
		t.Errorf("opened %q, %v, fetched from %q", server.Identity, err, known)
	}
	fetched("then", false)
}
