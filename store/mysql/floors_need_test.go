package mysql

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Load can only make the answer yes, so the no has a threshold that no scan reaches. The
// servers are private, because an old snapshot concerns all tables.
func TestNeedsFloors_OnlyIfAReadPassesMuch(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, start := range map[string]func(testing.TB, testenv.MySQLConfig) *testenv.MySQLServer{"MariaDB": testenv.StartMariaDB, "MySQL": testenv.StartMySQL} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t, start(t, testenv.MySQLConfig{}))
			for state, script := range map[string]string{
				"a backlog":              insertRows("'t'", fewReady),
				"deleted rows":           insertRows("'t'", 40000) + "; DELETE FROM {{outbox}}",
				"deleted scheduled rows": "INSERT INTO {{outbox}} (topic, available_at) SELECT 't', UTC_TIMESTAMP() + INTERVAL 1 DAY FROM {{lane}} a, {{lane}} b LIMIT 40000; DELETE FROM {{outbox}}",
			} {
				s := newSetup(t, d, outbox.Names{})
				s.keepDeletedRows(t)
				store := s.open(t)
				needs := func(quick time.Duration) bool {
					needed, err := store.floorer.scansAreSlow(t.Context(), quick)
					must(t, err)
					return needed
				}
				s.Exec(t, insertRows("'t'", 20))
				if needs(time.Hour) {
					t.Error("floors are needed for a few rows")
				}
				s.Exec(t, script)
				quick := quickScan
				if state == "a backlog" {
					quick = time.Hour
				}
				if !needs(quick) {
					t.Errorf("no need for floors with %s", state)
				}
			}
		})
	}
}

// The store is not connected, so a scan would fail.
func TestNeedsFloors_ScansNothingWithSeveralPrimaries(t *testing.T) {
	store, err := New(Config{URL: "mysql://relay@127.0.0.1/app"})
	must(t, err)
	defer store.Close()
	store.db.opened.Store(&facts{variables: map[string]string{"wsrep_on": "ON"}})
	if needed, err := store.NeedsFloors(t.Context()); !needed || err != nil {
		t.Errorf("needed: %t, %v", needed, err)
	}
}

func TestNeedsFloors_LabelsItsScan(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t, func(c *Config) { c.StatementTimeout = time.Hour })
		locker, err := d.db.Conn(t.Context())
		must(t, err)
		defer locker.Close()
		_, err = locker.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, "LOCK TABLES {{outbox}} WRITE"))
		must(t, err)
		scanned := make(chan error, 1)
		go func() {
			_, err := store.NeedsFloors(t.Context())
			scanned <- err
		}()
		eventually(t, "a scan that says that it opens the outbox three times", func() bool {
			return s.Count(t, "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE id <> CONNECTION_ID() AND db = DATABASE() AND LOCATE('"+store.floorer.inserts.prefix+"3 ', info)") == 1
		})
		_, err = locker.ExecContext(t.Context(), "UNLOCK TABLES")
		must(t, err)
		must(t, <-scanned)
	})
}
