package mysql

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// The old primary lives on, read-only, and keeps sending heartbeats to whoever reads its log.
func TestTail_FollowsAFailover(t *testing.T) {
	tier.Full(t)
	onOwnServers(t, false, func(t *testing.T, p product) {
		primary := p.start(t, testenv.MySQLConfig{})
		replica := p.start(t, testenv.MySQLConfig{Options: []string{"--server-id=2", "--relay-log=relay"}})
		replicas := replicate(t, primary, replica)
		old := newTailSetup(t, newDatabase(t, primary))
		var address atomic.Pointer[testenv.MySQLServer]
		address.Store(primary)
		r := startRelay(t, old.store(t, func(c *Config) {
			c.URL, c.URLFunc = "", func(context.Context) (string, error) { return address.Load().URL(old.relayUser, old.name), nil }
		}))
		r.reads(t, "tail: wake-up only")
		r.delivers(t, old)

		promoted := *old
		promoted.SQL.DB = openDB(t, replica.URL("", old.name))
		eventually(t, "the replica has the delivery", func() bool {
			var n int
			return promoted.DB.QueryRow("SELECT COUNT(*) FROM Outbox_delivered").Scan(&n) == nil && n == 1
		})
		primary.Exec(t, "SET GLOBAL read_only = ON")
		replica.Exec(t, "STOP "+replicas)
		address.Store(replica)

		eventually(t, "the reader has moved", func() bool {
			return promoted.Count(t, "SELECT COUNT(*)"+readersOf) == 1 && old.Count(t, "SELECT COUNT(*)"+readersOf) == 0
		})
		r.reads(t, "tail: wake-up only")
		r.delivers(t, &promoted)
		if n := len(r.broker.Log()); n != 2 {
			t.Errorf("%d deliveries of 2 events", n)
		}
	})
}

// replicate lets a server follow another from now on, and returns its word for a replica.
func replicate(t *testing.T, primary, replica *testenv.MySQLServer) string {
	t.Helper()
	db := openDB(t, primary.URL("", "mysql"))
	version := mysqlserver.ParseVersion(firstRow(t, db, "SELECT VERSION()")[0])
	end := firstRow(t, db, queryLogEnd(version))
	host, port, err := net.SplitHostPort(primary.Addr())
	must(t, err)
	statement := fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %s, MASTER_USER = 'admin', MASTER_PASSWORD = '%s', "+
		"MASTER_LOG_FILE = '%s', MASTER_LOG_POS = %s /*!80000 , GET_MASTER_PUBLIC_KEY = 1 */", host, port, testenv.Password, end[0], end[1])
	word := "SLAVE"
	if version.SaysBinaryLog() {
		statement, word = strings.NewReplacer("CHANGE MASTER", "CHANGE REPLICATION SOURCE", "MASTER", "SOURCE").Replace(statement), "REPLICA"
	}
	replica.Exec(t, statement+"; START "+word)
	return word
}
