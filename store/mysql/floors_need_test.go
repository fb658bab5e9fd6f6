package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Load can only make the answer yes, so the test waits for a no, and requires a yes at once. The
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
				needs := func() bool {
					needed, err := store.NeedsFloors(t.Context())
					must(t, err)
					return needed
				}
				s.Exec(t, insertRows("'t'", 20))
				eventually(t, "no need for floors", func() bool { return !needs() })
				s.Exec(t, script)
				if !needs() {
					t.Errorf("no need for floors with %s", state)
				}
			}
		})
	}
}
