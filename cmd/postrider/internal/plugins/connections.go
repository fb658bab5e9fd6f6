package plugins

import (
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/relay"
)

// leaseAndCheck are the connections of the lease and of the switchover check.
const leaseAndCheck = 2

// ownLimit is the part of max_connections that an adopted table leaves to the store of Postrider's tables.
func ownLimit(d config.Database) int {
	if d.Columns == nil || d.MaxConnections == 0 {
		return d.MaxConnections
	}
	return d.MaxConnections - config.AdoptedConnections
}

// PeakConnections returns the most connections that one relay opens to a database. resolves says
// that one of its routes has a resolve query. The manual has the same sums.
func PeakConnections(d config.Database, resolves bool) int {
	kind, err := KindOf(d)
	if err != nil || kind.connections == nil {
		return 0
	}
	n := leaseAndCheck + kind.connections(d)
	if d.Columns != nil {
		n += config.AdoptedConnections
	}
	if resolves {
		n += connpool.Queries
	}
	if d.MaxConnections > 0 {
		n = min(n, d.MaxConnections)
	}
	return n
}

func postgresConnections(d config.Database) int {
	if d.Columns != nil {
		return 1 + wakeUps(d)
	}
	return 2 + wakeUps(d)
}

// wakeUps counts the connection of the log or the doorbell.
func wakeUps(d config.Database) int {
	return count(d.Read == relay.ReadTail || d.Columns == nil && d.Doorbell != "off" && d.Claim != relay.ClaimCompeting)
}

// mysqlConnections has two for delivery and one for counts.
func mysqlConnections(d config.Database) int { return 3 + wakeUps(d) }

// mongodbConnections has four for delivery, one for counts, and the change stream.
func mongodbConnections(config.Database) int { return 6 }

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
