package storeapi

import (
	"crypto/sha256"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// LaneOf returns the lane of an event: the first byte of SHA-256 of the key's
// UTF-8 bytes, or of the event id's 16 bytes where the key is empty. Frozen for
// ever: relays of different versions and the stores' SQL agree on it.
func LaneOf(key string, id outbox.ID) uint8 {
	if key == "" {
		return sha256.Sum256(id[:])[0]
	}
	return sha256.Sum256([]byte(key))[0]
}

// AllLanes is the set of all 256 lanes.
var AllLanes = driver.Lanes{^uint64(0), ^uint64(0), ^uint64(0), ^uint64(0)}
