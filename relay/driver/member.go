package driver

import "time"

// Fence names a lease: a write that carries it is refused once the lease is
// another's.
type Fence struct {
	Instance string
	Epoch    int64
}

// Member is a relay as the database knows it.
type Member struct {
	Fence
	Beat          int64
	Host, Version string
	// Claim is the claim mode the relay was started with.
	Claim string
	Lanes Lanes
	// Unreachable are the destinations that the relay could not reach for some
	// time, as it said with its last Renew; a new lease has none. Hashes, since
	// a name may hold a key.
	Unreachable []string
	// Silent is the time since its last renewal by the database's clock, or 0 if that is not known.
	Silent time.Duration
	// Attends says that it attended at its last renewal: see storeapi.Attender.
	Attends bool
	// Read is its relay.DatabaseStatus.Read. The relay fills it in, not the store.
	Read string
}
