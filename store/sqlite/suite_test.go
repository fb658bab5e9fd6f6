package sqlite

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// CI selects the tests with servers by their names, so it would run a TestSuite a second time.
func TestSuite_UsualSettings(t *testing.T) {
	t.Parallel()
	storetest.Run(t, func(t *testing.T) storetest.Harness { return harness(t) })
}

func TestSuite_UnusualSettings(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		return harness(t, "PRAGMA page_size = 512", "PRAGMA auto_vacuum = FULL", "PRAGMA journal_mode = PERSIST")
	})
}

func TestOpen_ReportsAFileInUTF16(t *testing.T) {
	t.Parallel()
	name, _ := newFile(t, "PRAGMA encoding = 'UTF-16le'")
	server, err := openStore(t, name).Open(t.Context())
	if err != nil || len(server.Findings) != 1 || !strings.Contains(server.Findings[0].Problem, "UTF-16le") {
		t.Errorf("findings %+v, %v", server.Findings, err)
	}
}

func BenchmarkSuite(b *testing.B) {
	storetest.Bench(b, func(b *testing.B) storetest.Harness { return harness(b) }, storetest.BenchConfig{})
}

// harness is a new file. Writers have a connection of their own to it.
func harness(t testing.TB, pragmas ...string) storetest.Harness {
	name, db := newFile(t, pragmas...)
	tables := storetest.SQL{DB: db, Dialect: outbox.SQLite}
	open := func(change ...func(*Config)) func(testing.TB) storeapi.Store {
		return func(t testing.TB) storeapi.Store {
			return openStore(t, name, change...)
		}
	}
	return storetest.Harness{
		Connect: open(), Begin: tables.Begin, Look: tables.Look, Pause: tables.Pause,
		Caps: storetest.Caps{
			AnyKey: true, WithoutKeys: true, Probes: true, TellsCopies: true, RefuseCopies: tables.RefuseCopies,
			Resolve:        `SELECT id, payload FROM outbox WHERE id IN (SELECT value FROM json_each(?))`,
			ShortRetention: open(func(c *Config) { c.Retention, c.DeadRetention = time.Second, time.Second }),
			ShortClaim:     open(func(c *Config) { c.PublishTimeout = time.Second }),
			NoRetention:    open(func(c *Config) { c.Retention = NoRetention }),
		},
	}
}
