package postgres

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// suite runs the conformance suite with an outbox for each case. With special names or a pooler,
// the outboxes share a database. Otherwise each case gets a copy of a migrated database.
func suite(t *testing.T, in databaseOption, names func(n int64) outbox.Names) {
	d := newDatabase(t, in)
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		o := option{in: d}
		if names != nil {
			o.names = names(d.schemas.Add(1))
		} else if in.pooler == nil {
			o.in = newDatabase(t, databaseOption{pg: d.pg, encoding: in.encoding, migrated: true, rolesOf: d})
		}
		return newSetup(t, o).harness(t)
	})
}

func TestSuite(t *testing.T) {
	t.Parallel()
	for _, version := range testenv.PGVersions() {
		t.Run(fmt.Sprintf("PostgreSQL %d", version), func(t *testing.T) {
			t.Parallel()
			suite(t, databaseOption{pg: testenv.PostgresVersion(t, version)}, nil)
		})
	}
}

// S37: through a pooler that gives each transaction another session, with fewer
// sessions than the stores have connections. The server's version before 1.21 has
// no prepared statements at all.
func TestSuite_S37_PgBouncer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	suite(t, databaseOption{pooler: &testenv.PgBouncerConfig{PoolMode: "transaction", PoolSize: 4}}, nil)
}

// S51: every name is qualified, so an empty search_path is as good as any; names
// are quoted, so any will do.
func TestSuite_S51_EmptySearchPathAndQuotedNames(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	suite(t, databaseOption{roles: `ALTER ROLE %s SET search_path = ''`}, func(n int64) outbox.Names {
		return outbox.Names{Schema: fmt.Sprintf(`My "%d" Tenant's`, n), Prefix: `Out.Box's`, Table: `Evénts "now"`, Inbox: "In Box"}
	})
}

// This zone is behind UTC. TestSuite_UnusualSettings has one that is ahead, by a fraction of an hour too.
func TestSuite_TimeZones(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	suite(t, databaseOption{roles: `ALTER ROLE %[1]s SET timezone = 'America/New_York'; ALTER ROLE %[1]s SET datestyle = 'German'`}, nil)
}

// The server and the roles have defaults that would break a careless client.
func TestSuite_UnusualSettings(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	suite(t, databaseOption{pg: testenv.StartUnusualPostgres(t), roles: `
		ALTER ROLE %[1]s SET intervalstyle = 'iso_8601';
		ALTER ROLE %[1]s SET jit_above_cost = 0`}, nil)
}

func TestSuite_Latin1(t *testing.T) {
	tier.Variation(t)
	t.Parallel()
	suite(t, databaseOption{encoding: "LATIN1"}, nil)
}
