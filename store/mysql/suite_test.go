package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Each case has an outbox of its own beside the others'. CI runs the suite on MySQL, because it
// runs most other tests on MariaDB.
func TestSuite(t *testing.T) {
	onBothWith(t, "MySQL", func(t *testing.T, d *database) {
		storetest.Run(t, func(t *testing.T) storetest.Harness { return newSetup(t, d, outbox.Names{}).harness() })
	})
}

func TestSuite_UnusualSettings(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	for name, start := range map[string]func(testing.TB) *testenv.MySQLServer{
		"MariaDB": testenv.StartUnusualMariaDB, "MySQL": testenv.StartUnusualMySQL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDatabase(t, start(t))
			migratesAllLanes(t, d)
			storetest.Run(t, func(t *testing.T) storetest.Harness {
				h := newSetup(t, d, outbox.Names{}).harness()
				h.Caps.Floors = false // auto_increment_increment is above 1
				return h
			})
		})
	}
}

// migratesAllLanes checks Migrate on a server whose recursion limit is below the number of lanes.
func migratesAllLanes(t *testing.T, d *database) {
	t.Helper()
	store, err := New(Config{URL: d.server.URL("", d.name), Names: outbox.Names{Prefix: "migrated", Inbox: "migrated_inbox"}})
	must(t, err)
	defer store.Close()
	must(t, store.Migrate(t.Context()))
	var lanes int
	if err := d.db.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM migrated_lane").Scan(&lanes); err != nil || lanes != 256 {
		t.Errorf("%d lanes, %v", lanes, err)
	}
}
