package doctor

import (
	"context"
	"fmt"
)

// ConnectionsCheck is the name of the check that [Crowding] makes.
const ConnectionsCheck = "connections"

// Capacity is how many connections a server accepts.
type Capacity struct {
	// Server is the same for all databases of one server. It is empty if there is no server.
	Server      string
	Connections int
}

// CapacityReader is implemented by a connection whose server limits its connections.
type CapacityReader interface {
	Capacity(context.Context) (Capacity, error)
}

// Demand is what the relays of one database can ask of its server.
type Demand struct {
	Capacity
	// Relays counts those that are alive.
	Relays int
	// PerRelay is the most connections that one relay opens under load.
	PerRelay int
	// Pooled says that a pooler stands in between, which may need fewer.
	Pooled bool
}

// leastRelays is the usual deployment, and what one relay becomes during a rolling update.
const leastRelays = 2

// Crowding finds the servers of which the relays could take half of the connections. Any relay
// can come to deliver, so each counts in full. A finding has the index of its server's first demand.
func Crowding(demands []Demand) map[int]Finding {
	type total struct{ first, databases, relays, all, direct int }
	servers := map[string]*total{}
	for i, d := range demands {
		if d.Server == "" {
			continue
		}
		if servers[d.Server] == nil {
			servers[d.Server] = &total{first: i}
		}
		t, relays := servers[d.Server], max(d.Relays, leastRelays)
		t.databases, t.relays, t.all = t.databases+1, max(t.relays, relays), t.all+relays*d.PerRelay
		if !d.Pooled {
			t.direct += relays * d.PerRelay
		}
	}
	found := map[int]Finding{}
	for _, t := range servers {
		limit := demands[t.first].Connections
		if 2*t.all < limit {
			continue
		}
		f := Finding{
			Check: ConnectionsCheck, Severity: Action,
			Problem: fmt.Sprintf("under load, %d relays could take %d of this server's %d connections for %s",
				t.relays, t.all, limit, counted(t.databases, "database")),
			Hint: "raise the server's limit, lower max_connections in the relay's databases, run fewer relays, or put a pooler in front",
		}
		if 2*t.direct < limit {
			f.Severity, f.Hint = Note, "check that the pooler's own limits leave room for the application"
		}
		found[t.first] = f
	}
	return found
}
