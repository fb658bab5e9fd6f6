package mysql

import (
	"context"
	"slices"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/rules"
)

// Most of a peek's time goes to its statements, and little to its rows. So the usual peek is a single
// SELECT, which is a snapshot without a transaction. It reads all ready rows that are not in flight.
// It keeps no position, which a late commit, a TRUNCATE or a restore could invalidate.
//
// The answer is discarded, and a transaction reads again, in these cases:
//
//   - It comes from another server or a read-only one. A proxy may send a lone SELECT to a replica.
//   - A probed row is not among the ready ones, so it may be held, scheduled or gone.
//   - A short read would be discarded (fetch_short.go).

// stateColumns is the number of the columns of queryState.
const stateColumns = 6

// readSingle runs queryPeek, and reports whether its answer is complete.
func (f *fetch) readSingle(ctx context.Context, c *conn) (bool, error) {
	opened := f.db.opened.Load()
	if opened == nil {
		return false, errNotOpen
	}
	probes := rules.Integers(f.q.Probe)
	isProbed := func(id relay.RowID) bool {
		_, found := slices.BinarySearch(probes, id.Int())
		return found
	}
	f.out.Probed = make(map[relay.RowID]relay.Ref, len(probes))
	limit, take := f.takeShort()
	query := bind(within(ctx, controlsFor(ctx, f.db.sql.peek)), rawSQL(identityOf(opened.server)), rawSQL("NULL"), rawSQL(f.db.sql.anyHeld),
		intList(probes), skipping(slices.DeleteFunc(slices.Clone(f.q.Skip), isProbed)), limit+len(probes))
	usual := false
	read := func(v row) error {
		f.out.Now, f.out.Server, f.held = moment(v[0]), text(v[1]), integer(v[5]) != 0
		usual = f.out.Server == opened.identity && !isReadOnly(variable(v[2])) && integer(v[3]) == 0
		switch event := v[stateColumns:]; {
		case event[0] == nil:
			return nil
		case isProbed(relay.IntID(integer(event[0]))):
			return readProbed(f.out.Probed)(event)
		default:
			return take(event)
		}
	}
	f.trips++
	err := c.queryAlone(ctx, f.floorer.inserts.label([]statement{{query, read}})...)
	return err == nil && usual && len(f.out.Probed) == len(probes) && f.acceptShort(), err
}
