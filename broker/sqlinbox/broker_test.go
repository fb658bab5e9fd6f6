package sqlinbox_test

import (
	"os"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker_Postgres(t *testing.T) {
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	brokertest.Run(t, brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newShard(t, pg, database).target(t, sqlinbox.Config{}) },
		Faulty: func(t testing.TB) *brokertest.Faulty { return newFaulty(t, newShard(t, pg, database), pg.Addr()) },
		Restartable: func(t testing.TB) *brokertest.Faulty {
			server := testenv.StartPostgres(t, testenv.PGConfig{})
			f := newFaulty(t, newShard(t, server, server.Database(t)), server.Addr())
			f.Restart = func() { server.Kill(); server.Start() }
			return f
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return unencrypted(newShard(t, pg, database), ca)
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, sqlinbox.Config{URL: "sql+postgres://nobody@" + testenv.UnusedAddr(t) + "/nowhere"})
		},
		Spoil: refuse,
		Light: true, // each event is a transaction
		Caps:  caps,
	})
}

// unencrypted leaves the choice of TLS to the certificate: the server's URL has a mode of its own.
func unencrypted(s *shard, ca string) (relay.Broker, error) {
	cfg := s.config(sqlinbox.Config{TLS: sqlinbox.TLS{CAFile: ca}})
	cfg.URL, _, _ = strings.Cut(cfg.URL, "?")
	return sqlinbox.New(cfg)
}

func TestBroker_MariaDB(t *testing.T) {
	tier.Full(t)
	brokertest.Run(t, mysqlHarness(testenv.MariaDB(t), testenv.StartMariaDB))
}

// TestBroker_MySQL leaves the restarts to the soak: each takes seconds of a processor.
func TestBroker_MySQL(t *testing.T) {
	tier.Full(t)
	h := mysqlHarness(testenv.MySQL(t), testenv.StartMySQL)
	if !tier.Soaking() {
		h.Restartable = nil
	}
	brokertest.Run(t, h)
}

func mysqlHarness(shared *testenv.MySQLServer, start func(testing.TB, testenv.MySQLConfig) *testenv.MySQLServer) brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			return newMySQLShard(t, shared, mysqlShard).target(t, sqlinbox.Config{})
		},
		Faulty: func(t testing.TB) *brokertest.Faulty {
			return newFaulty(t, newMySQLShard(t, shared, mysqlShard), shared.Addr())
		},
		Restartable: func(t testing.TB) *brokertest.Faulty {
			// As Check asks for.
			server := start(t, testenv.MySQLConfig{Options: []string{"--innodb-flush-log-at-trx-commit=1"}})
			f := newFaulty(t, newMySQLShard(t, server, mysqlShard), server.Addr())
			f.Restart = func() { server.Kill(); server.Start() }
			return f
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return unencrypted(newMySQLShard(t, shared, mysqlShard), ca)
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, sqlinbox.Config{URL: "sql+mysql://nobody@" + testenv.UnusedAddr(t) + "/nowhere"})
		},
		Spoil: refuse,
		Light: true, // each event is a transaction
		Caps:  caps,
	}
}

func TestBroker_SQLite(t *testing.T) {
	brokertest.Run(t, brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target { return newFile(t).target(t, sqlinbox.Config{}) },
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, sqlinbox.Config{URL: "sql+sqlite:" + t.TempDir() + "/nowhere.db"})
		},
		Spoil: refuse,
		Light: true, // each event is a transaction
		Caps:  caps,
	})
}

func BenchmarkPublish(b *testing.B) {
	pg := testenv.Postgres(b)
	database := pg.Database(b)
	brokertest.Bench(b, brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target { return newShard(t, pg, database).target(t, sqlinbox.Config{}) },
	})
}

var caps = brokertest.Caps{Ordered: true, Headers: true, Dedup: true, Once: true, Tombstones: true}

// refuse makes an event that the function, and the trigger, raise an error for.
func refuse(e *relay.Event) { e.Type = "refuse" }

// newFaulty puts a proxy between the broker and a server; what is read comes past
// the proxy.
func newFaulty(t testing.TB, s *shard, addr string) *brokertest.Faulty {
	proxy := testenv.Proxy(t, addr)
	d := s.target(t, sqlinbox.Config{URL: "sql+" + proxy.URL(t, s.relay)})
	return adaptertest.Behind(proxy, d, nil)
}
