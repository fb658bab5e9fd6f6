//go:build linux

package chaos

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// Writers use both routers, and many of their transactions span both shards. A relay is down
// during each change of the cluster.
func TestChaos_MongoDBShardedCluster(t *testing.T) {
	tier.Soak(t)
	s := newStage(t, plan{mongoMembers: 3, sharded: true, slowWriters: true, relays: 2, lease: 10 * time.Second, publish: 5 * time.Second})
	m := s.mongo
	s.startRelays()
	stop := s.write(4)
	s.flow(200)
	s.broken, s.gaps.watched.from = true, time.Now()
	for round := range tier.Scale(1, 11) {
		for _, f := range []fault{
			{name: "a chunk moves", strike: func(*stage) func() {
				m.cluster.MoveChunk(m.Name()+".account", middleAccount, 0)
				return func() { m.cluster.MoveChunk(m.Name()+".account", middleAccount, 1) }
			}},
			failovers[round%2], // the outbox's primary steps down, or is killed
		} {
			revive := s.strike(fault{name: "a relay is killed", strike: killRelay})
			s.strike(f)()
			revive()
			s.flow(200)
		}
	}
	s.gaps.watched.to = time.Now()
	s.finish(stop)
}

// middleAccount is the first name on the second shard.
const middleAccount = "account-2"

// spreadAccounts shards the accounts, and connects to each router.
func (m *mongodb) spreadAccounts(s *stage) {
	s.Helper()
	m.cluster.Shard(m.Name()+".account", middleAccount)
	for _, router := range m.cluster.Routers {
		db, err := mongobase.Connect(s.Context(), router.URL("", m.Name()), mongobase.Options{})
		testutil.Must(s.T, err)
		s.Cleanup(func() { _ = db.Close() })
		m.routers = append(m.routers, db)
	}
}
