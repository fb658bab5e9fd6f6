package storeapi

import (
	"context"

	"github.com/postrider/postrider/relay/driver"
)

// SpareLease is a lock that one relay of an outbox can hold without a write. A store needs one if its
// database can still delete rows when it has no space for a lease.
type SpareLease interface {
	// HoldSpare takes the lock or confirms it, without waiting, and reads all lease rows with their
	// lanes. The lock ends with its holder's session.
	HoldSpare(ctx context.Context) (held bool, members []driver.Member, err error)
	// DropSpare frees the lock, if the caller holds it.
	DropSpare(ctx context.Context) error
}
