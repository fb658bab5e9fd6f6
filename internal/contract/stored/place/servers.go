package place

import (
	"context"
	"maps"
	"slices"
)

// Identifier is implemented by a broker that can tell its server from any other, even from a copy of its data.
type Identifier interface {
	// Epoch changes before an event can reach another server. It does no I/O.
	Epoch() string
	// ServerID connects, and returns the id of the server's process. It is empty if that is unknown.
	ServerID(ctx context.Context) string
}

// Servers is what a relay has learned about the processes behind its places. A value never changes,
// and the zero value knows nothing.
type Servers struct {
	ids, epochs map[Place]string
}

// IDs returns [Relay].Servers.
func (s Servers) IDs() map[Place]string { return s.ids }

// Due returns the brokers whose servers a relay must ask for: those that it has delivered to, once in each
// epoch, and while it is refused also those that have not answered.
func (s Servers) Due(relay Relay, refused bool) map[Place]Identifier {
	due := map[Place]Identifier{}
	for p, broker := range relay.Identifiers {
		epoch, asked := s.epochs[p]
		changed := asked && epoch != broker.Epoch()
		firstDelivery := !asked && slices.Contains(relay.Proven, p)
		if changed || firstDelivery || refused && s.ids[p] == "" {
			due[p] = broker
		}
	}
	return due
}

// Ask returns s with the answers of some brokers.
func (s Servers) Ask(ctx context.Context, brokers map[Place]Identifier) Servers {
	next := Servers{ids: map[Place]string{}, epochs: map[Place]string{}}
	maps.Copy(next.ids, s.ids)
	maps.Copy(next.epochs, s.epochs)
	for p, broker := range brokers {
		next.ids[p] = broker.ServerID(ctx)
		next.epochs[p] = broker.Epoch()
	}
	return next
}
