package postgres

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/horizon"
)

// Floors implements storeapi.Floorer. The package horizon describes the proof.
//
// A statement that writes the outbox holds a ROW EXCLUSIVE lock on it from before it draws
// an id until its transaction ends, so the lock table lists all writers. Neither xmin nor a
// row's xid would do: an id is drawn before its transaction has an xid.
func (fe *fetcher) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	if fe.db.opened.Load() == nil {
		return nil, storeapi.RowID{}, errNotOpen
	}
	var now, atNext, atLast horizon.Observation
	var writers []string
	if err := fe.db.run(ctx, fetchSettings, fe.db.sql.observe(0, &now), fe.db.sql.listWriters(&writers)); err != nil {
		return nil, storeapi.RowID{}, wrap("floors", err)
	}
	fe.floorsRefused.Store(now.Drawn == 0)
	next, proven := fe.proof.Advance(now, writers)
	last := fe.proof.Current()
	if !proven { // an open writer stops the horizon, but the floors below it stay valid
		next = last
	}
	if next.ID == 0 {
		return nil, storeapi.RowID{}, nil
	}
	if !last.Vouches(&horizon.Floors{High: q.High}) {
		q.Floors, q.High = nil, storeapi.RowID{}
	}
	floors, starts := map[string]storeapi.RowID{}, map[string]storeapi.RowID{}
	read := statement{sql: fe.db.sql.floors, params: floorParams(q, next.ID), row: func(v [][]byte) error {
		topic := string(v[0])
		floors[topic], starts[topic] = storeapi.IntID(int8Value(v[1])), storeapi.IntID(int8Value(v[2]))
		return nil
	}}
	schedule := &scheduleFloor{high: next.High()}
	list := []statement{fe.db.sql.observe(next.ID, &atNext), read, fe.raiseSchedule(&horizon.Floors{High: q.High}, schedule)}
	fromScratch, held, heldRead := q.High.Int() == 0, new(heldFloor), fe.heldRead.Load()
	if fromScratch {
		list = append(list, fe.db.sql.findHeldFloor(next, proven, starts, held))
	}
	if err := fe.db.run(ctx, fetchSettings, append(list, fe.db.sql.observe(last.ID, &atLast))...); err != nil {
		return nil, storeapi.RowID{}, wrap("floors", err)
	}
	if last.ID > 0 && !fe.proof.Check(last, atLast) || !fe.proof.Accept(next, atNext) {
		return nil, storeapi.RowID{}, nil
	}
	fe.schedule.Store(schedule)
	if fromScratch {
		fe.held.Store(held)
		fe.heldRead.Add(-heldRead)
		fe.ofAllLanes.Store(&horizon.Floors{Topics: starts, High: next.High()})
	}
	return floors, next.High(), nil
}

// forReport returns floors of all lanes if fetches use floors, and otherwise nil.
func (fe *fetcher) forReport() *horizon.Floors {
	inUse := fe.inUse.Load()
	if inUse == nil {
		return nil
	}
	return cmp.Or(inUse.ForAllLanes(), fe.ofAllLanes.Load())
}

// readAbove runs a statement with floors, and again with nil if they no longer hold.
func (fe *fetcher) readAbove(ctx context.Context, settings []setting, floors *horizon.Floors, build func(*horizon.Floors) statement) error {
	if proven := fe.proof.Current(); proven.Vouches(floors) {
		var observed horizon.Observation
		if err := fe.db.run(ctx, settings, build(floors), fe.db.sql.observe(proven.ID, &observed)); err != nil || fe.proof.Check(proven, observed) {
			return err
		}
	}
	return fe.db.run(ctx, settings, build(nil))
}

// observe reads the state of the outbox around a horizon.
func (q *queries) observe(id int64, into *horizon.Observation) statement {
	return statement{sql: q.observation, params: []param{int8Param(id - horizon.EdgeIDs), int8Param(id)}, row: func(v [][]byte) error {
		*into = horizon.Observation{Table: string(v[0]), Drawn: int8Value(v[1]), Edge: map[outbox.ID]bool{}, Clock: int8Value(v[3])}
		for event := range slices.Chunk(v[2], len(outbox.ID{})) {
			into.Edge[outbox.ID(event)] = true
		}
		return nil
	}}
}

// listWriters reads the open transactions that write the outbox.
func (q *queries) listWriters(into *[]string) statement {
	return statement{sql: q.writers, row: readAll(into, textValue)}
}

func floorParams(q storeapi.FloorQuery, upTo int64) []param {
	lanes := param{pgtype.ByteaOID, nil}
	if q.Lanes != nil {
		lanes = byteaParam(laneBits(*q.Lanes))
	}
	return append([]param{int8Param(upTo), lanes}, namesParams(&horizon.Floors{Topics: q.Floors, High: q.High})...)
}

// namesParams returns the three parameters of namesKnown.
func namesParams(f *horizon.Floors) []param {
	if f == nil {
		f = &horizon.Floors{}
	}
	topics := f.Behind(nil)
	return []param{texts(topics), int8Array(len(topics), func(i int) int64 { return f.Of(topics[i]) }), int8Param(f.High.Int())}
}
