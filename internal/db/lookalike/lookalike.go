// Package lookalike recognizes servers that speak the protocol of PostgreSQL, MySQL or MongoDB, but
// have locks, snapshots and ids of their own. Postrider's guarantees rest on those.
package lookalike

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// products has a part of each product's greeting, in lower case. Citus is an extension, so its server
// greets as PostgreSQL and is not refused.
var products = []struct{ sign, name string }{
	{"cockroachdb", "CockroachDB"},
	{"-yb-", "YugabyteDB"},
	{"-tidb", "TiDB"},
	{"-vitess", "Vitess"},
	{"-planetscale", "PlanetScale for MySQL"},
	{".docdb.amazonaws.com", "Amazon DocumentDB"},
	{".docdb-elastic.amazonaws.com", "Amazon DocumentDB"},
	{".cosmos.azure.", "Azure Cosmos DB"},
	{".documents.azure.", "Azure Cosmos DB"},
}

// Check refuses such a server, unless it is accepted. The greeting is the version text of an SQL
// server, or the host names that a MongoDB server reports.
func Check(greeting string, accepted bool) error {
	for _, p := range products {
		if !accepted && strings.Contains(strings.ToLower(greeting), p.sign) {
			return errclass.Misconfigured(errclass.Hint(
				fmt.Errorf("the server is %s, on which Postrider is untested and may lose or reorder events", p.name),
				"use PostgreSQL, MySQL, MariaDB or MongoDB, or accept that risk with the database's setting accept_untested_server: true"))
		}
	}
	return nil
}
