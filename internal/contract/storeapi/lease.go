package storeapi

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
)

// Leaser is the part of a [Store] with which several relays share an outbox.
//
// A relay's lease is a row with a number, its beat. The relay raises it; the
// others take it as dead when it has not changed for the lease time. Which lanes a relay owns stands in the lane table, and
// each change of it is one transaction that checks the epochs it rests on.
type Leaser interface {
	// Join writes the relay's lease row. The error wraps errclass.ErrOtherProtocol while a relay with
	// another Protocol lives, and errclass.ErrClaimMode while one with another Claim does.
	Join(ctx context.Context, m driver.Member) (driver.Fence, error)

	// Convert follows each Join, before the relay delivers. The first call in an outbox converts what
	// relays of a lower protocol have stored, and bars them: see package protocol. It fails with an
	// error marked as misconfigured if relays of a higher protocol have done that.
	Convert(ctx context.Context) error

	// Renew raises the beat of the caller's row if its epoch is still the one in f, stores the
	// relay's report in it, and returns all relays with the lanes they own, the caller first. The
	// report is JSON in ASCII: see package selfreport.
	// It returns errclass.ErrLeaseLost if the row is gone or has another epoch.
	Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error)

	// Places returns the record of where the outbox delivers, or "", and SetPlaces replaces it. The
	// record is JSON: see package place.
	Places(ctx context.Context) (string, error)
	SetPlaces(ctx context.Context, record string) error

	// Evict ends the lease of a relay that is taken as dead: in one transaction
	// it locks the row, checks that epoch and beat are still as in dead, removes
	// the row and frees its lanes. It reports whether it did.
	Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error)

	// Claim takes those of the lanes that nobody owns and returns what it took.
	// It takes nothing and returns errclass.ErrLeaseLost if the caller's lease is gone.
	Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error)

	// Release gives up lanes of the caller. Lanes that it does not own are left
	// alone.
	Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error

	// Leave releases everything and removes the lease row.
	Leave(ctx context.Context, f driver.Fence) error
}

// Attender is implemented by a [Leaser] that can tell soon after a crash that a relay is gone.
//
// A relay attends by holding something that ends with its process, such as a lock of its
// database session. From the next renewal on, its lease row says so: Member.Attends.
type Attender interface {
	// Attend makes the caller attend, also again after a broken connection. Where that is
	// impossible, as behind a connection pooler, it only watches. It returns the instances of
	// those of others that do not attend just now. After [errors.ErrUnsupported] the relay does
	// not call it again.
	Attend(ctx context.Context, f driver.Fence, others []driver.Member) (absent []string, err error)
}

// LaneRestorer is implemented by a [Leaser] that can repair its table of lanes.
type LaneRestorer interface {
	// RestoreLanes inserts the missing lanes, and frees those whose owner has no lease. The relay
	// calls it when it could not claim lanes that no relay owns.
	RestoreLanes(ctx context.Context) error
}

// AreRivals reports whether two relays must not have leases of one outbox at the same time.
func AreRivals(a, b driver.Member) bool {
	return a.Instance != b.Instance && (a.Protocol != b.Protocol || a.Claim != b.Claim)
}

// KeptOut returns the error of Join for a relay that has a rival.
func KeptOut(m, rival driver.Member) error {
	if rival.Protocol != m.Protocol {
		return errclass.Hint(fmt.Errorf("%w: version %s on %s", errclass.ErrOtherProtocol, rival.Version, rival.Host),
			"this relay takes over when the last of them has stopped")
	}
	return fmt.Errorf("claim mode %q, relay %q uses %q: %w", m.Claim, rival.Instance, rival.Claim, errclass.ErrClaimMode)
}
