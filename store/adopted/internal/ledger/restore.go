package ledger

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/store/adopted/internal/pool"
)

// Only a relay that has published since a backup can see that the ledger was restored. Any other
// relay would give used names to new events if it came first. The ledger therefore records where
// it is stored, and a relay that finds it elsewhere leaves the others time to repair it.
//
// In MySQL, a rebuilt table looks like a restored one. A relay that has published tells them apart
// by its last assignment, unless other relays may have made later ones.

// location identifies the server and the incarnation of the table that hold a ledger.
type location struct{ Server, Table string }

// sighting is where a relay last found the ledger.
type sighting struct {
	location
	first, last time.Time
	trusted     bool
}

const (
	// repairTime exceeds the longest pause between a relay's attempts to reach its database.
	repairTime = 6 * time.Second
	// A trusted location is checked again after busyCheck, which is less than a backup and a
	// restore take. A relay without rows checks after idleCheck, in time to repair for others.
	busyCheck = 250 * time.Millisecond
	idleCheck = repairTime / 3
	// A server that takes over within longestFailover is a standby. Later it may be a restored backup.
	longestFailover = time.Minute

	restoreHint = "after a restore, set the table's sequence above the highest id ever used; after OPTIMIZE TABLE or a move without loss, no action is needed"
)

// ErrMoved says that rows are not named yet, because another relay may still repair the ledger.
var ErrMoved = errors.New("the record of used ids is a copy, so new rows wait " + repairTime.String() + " for relays that know of later ids")

// checkLocation repairs a restored ledger if this relay can. If it cannot and has rows to name,
// it returns ErrMoved until another relay has done so, or until repairTime has passed.
func (n *Namer) checkLocation(ctx context.Context, hasRows bool) error {
	d, before, now := n.Table.Dialect, n.Used.sighting.Load(), time.Now()
	interval := idleCheck
	if hasRows {
		interval = busyCheck
	}
	if d.Incarnation == "" || before.trusted && now.Sub(before.last) < interval {
		return nil
	}
	names := n.Table.Names
	table, err := pool.First[string](ctx, n.Pool.DB, d.Incarnation, names.Schema, names.Prefix+"_progress")
	if table == nil { // reading the ledger reports a missing table
		return err
	}
	seen := *before
	server, _, _ := strings.Cut(*n.Server.Load(), ", restored") // what follows is counted by each process
	if seen.Table != *table || seen.Server != server && now.Sub(seen.last) > longestFailover {
		last := n.Used.memory.lastAssigned()
		seen = sighting{first: now, trusted: d.Rebuilds && last.made && !last.shared && seen.Server == server}
	}
	seen.location, seen.last = location{server, *table}, now
	if !seen.trusted || seen.location != before.location {
		overdue := !seen.trusted && now.Sub(seen.first) >= repairTime
		moved, err := n.Ledger.relocate(ctx, n.Pool.DB, seen.location, seen.trusted || overdue)
		if err != nil {
			return err
		}
		if moved && overdue {
			n.Used.unrepaired.Raise()
		}
		seen.trusted = seen.trusted || overdue || !moved
	}
	n.Used.sighting.Store(&seen)
	if seen.trusted || !hasRows {
		return nil
	}
	return errclass.Trouble(errclass.Hint(ErrMoved, restoreHint), "database: restored or moved")
}
