package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

var costExceptions = []costtest.Exception{
	{
		Calls: []string{"HeldKeys"}, Counts: costtest.Rows | costtest.Bytes, With: costtest.Held,
		Reason: "it looks at up to keysLooked closed keys",
	},
	{
		Calls: []string{"plan retry"}, Counts: costtest.Rows, With: costtest.Held,
		Reason: "it counts the held rows up to a bound, to choose an index",
	},
	{
		Calls: []string{"replay", "dead retry"}, Counts: costtest.Trips, With: costtest.BatchEvents | costtest.BatchTopics,
		Reason: "INSERT … SELECT would block the application's inserts, so a statement has the values of ten rows",
	},
}

func TestCost_MariaDB(t *testing.T) {
	t.Parallel()
	costSuite(t, testenv.StartMariaDB(t, testenv.MySQLConfig{}))
}

func TestCost_MySQL(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	costSuite(t, testenv.StartMySQL(t, testenv.MySQLConfig{}))
}

// MariaDB caches the results of a subquery, so CI needs this case on MySQL. The test is not parallel,
// because its counters are those of the shared server.
func TestCost_MySQLBesideAnOpenSettlement(t *testing.T) {
	costtest.RunOpenSettlement(t, meteredOutbox(t, testenv.MySQL(t)))
}

func costSuite(t *testing.T, server *testenv.MySQLServer) {
	costtest.Run(t, func(t *testing.T) costtest.Outbox { return meteredOutbox(t, server) }, costExceptions...)
}

func meteredOutbox(t *testing.T, server *testenv.MySQLServer) costtest.Outbox {
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
	meter, url := costtest.MySQL(t, s.DB, server.URL(s.relayUser, s.database.name))
	return costtest.Outbox{
		Store:   s.open(t, func(c *Config) { c.URL = url }),
		Backend: sqlops.New(openDB(t, url), outbox.MySQL, s.names),
		Meter:   meter, Write: costtest.WriteSQL(s.DB, outbox.MySQL, s.names),
		MarkBehind: costtest.MarkBehindSQL(s.DB, outbox.MySQL, s.names),
		Analyze:    func(t testing.TB) { s.Exec(t, "ANALYZE TABLE {{outbox}}, {{dead}}, {{delivered}}, {{control}}") },
	}
}
