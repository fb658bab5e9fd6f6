package selfreport

import "strings"

// BrokerMark begins the name of a whole broker among those that a relay cannot reach. Other relays
// answer it with a check of their own. Older releases take it for a destination.
const BrokerMark = "@"

// IsBroker reports whether a name has the [BrokerMark].
func IsBroker(name string) bool { return strings.HasPrefix(name, BrokerMark) }

// Announcement is what a relay tells the other relays of its outbox, so that all compute the same
// shares of the lanes. Older releases send none.
type Announcement struct {
	// Branches is nil while no relay of the outbox has a route with branches.
	Branches *Branches `json:"branches,omitempty"`
	// Active is the setting of that name, and LeaseMillis the length of the lease.
	Active      int   `json:"active,omitempty"`
	LeaseMillis int64 `json:"lease_ms,omitempty"`
	// OneIsEnough says that further relays would not deliver more.
	OneIsEnough bool `json:"one_is_enough,omitempty"`
	// Spread asks that a hash choose the active relay, because this process serves several outboxes.
	Spread bool `json:"spread,omitempty"`
	// TailIsOptional says that this relay tails only if it has all lanes anyway.
	TailIsOptional bool `json:"tail_is_optional,omitempty"`
	// Reaches answers whether this relay reaches what others list as unreachable. A name is
	// absent while it has no evidence.
	Reaches map[string]bool `json:"reaches,omitempty"`
	// Delivers lists, with the [BrokerMark], the brokers that have just accepted an event of this relay.
	Delivers []string `json:"delivers,omitempty"`
	// Routed lists the topics for which this relay has a route and another relay has none.
	Routed []string `json:"routed,omitempty"`
	// Routes are its first routes for this outbox, in the order in which they are matched.
	Routes []Route `json:"routes,omitempty"`
	// Obeys is for an operator who has paused something. It is nil while nothing is paused.
	Obeys *Obeyed `json:"obeys,omitempty"`
}
