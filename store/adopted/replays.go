package adopted

import (
	"context"
	"slices"
	"strconv"
	"sync"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/rules"
)

// replays serves the events that operators send again from a table whose sent rows are
// deleted. Nothing is ever inserted into that table: a replay moves the event's copy into
// Postrider's own outbox, and the store relays both tables as one.
//
// A replayed event is older than every row of the table. So while a replayed event is held,
// the table's rows of its key wait behind it, and never the other way round.
//
// The methods that every fetch and settlement calls do nothing on a nil *replays.
type replays struct {
	own    Own
	prefix string // of identities

	mu      sync.Mutex
	after   storeapi.Key // where the next look for held keys begins
	claimed bool         // the last competing claim was of replayed events
}

// replayMark is in the upper half of the ids of Postrider's own rows, so that none is also
// the id of a row of the table.
const replayMark = 0x7265706c61796564

func isReplay(id storeapi.RowID) bool { return id.Hi == replayMark }

// restore makes rows of Postrider's own outbox the events that they are copies of.
func (r *replays) restore(rows []storeapi.Row) []storeapi.Row {
	for i := range rows {
		row := &rows[i]
		row.ID.Hi, row.Identity = replayMark, row.Headers[operate.IdentityHeader]
		// A dead letter of schema 2 has no such headers. Its event id holds an integer id.
		if id := query.RowIDOf(row.EventID); id.Hi == 0 && row.Headers[operate.RowHeader] == "" {
			row.Identity = r.prefix + strconv.FormatInt(id.Int(), 10)
		}
		delete(row.Headers, operate.RowHeader)
		delete(row.Headers, operate.IdentityHeader)
	}
	return rows
}

// query is what a fetch asks of Postrider's own store: half of the fetch at most.
func (r *replays) query(q storeapi.FetchQuery) storeapi.FetchQuery {
	if r == nil {
		return storeapi.FetchQuery{Rows: 1}
	}
	own := storeapi.FetchQuery{Lanes: q.Lanes, Without: q.Without, WithoutKeys: q.WithoutKeys, Rows: max(q.Rows/2, 1), Bytes: (q.Bytes + 1) / 2}
	for _, id := range q.Skip {
		if isReplay(id) {
			own.Skip = append(own.Skip, storeapi.IntID(id.Int()))
		}
	}
	return own
}

// take puts the answer to query into out. It returns the query for the table, and whether
// the fetch has room for it.
func (r *replays) take(own storeapi.Fetched, q storeapi.FetchQuery, out *storeapi.Fetched) (rest storeapi.FetchQuery, room bool) {
	if r == nil {
		return q, true
	}
	out.Rows, out.Closed, out.More, out.Due, out.Next = r.restore(own.Rows), r.restore(own.Closed), own.More, own.Due, own.Next
	out.Scheduled, rest = own.Scheduled, q
	rest.Skip = slices.DeleteFunc(slices.Clone(q.Skip), isReplay)
	if len(own.Rows) == 0 {
		return rest, true
	}
	rest.Rows -= len(own.Rows)
	for i := range own.Rows {
		rest.Bytes -= int64(len(own.Rows[i].Payload))
	}
	room = rest.Rows > 0 && (q.Bytes <= 0 || rest.Bytes > 0)
	out.More = out.More || !room
	return rest, room
}

// readKeys answers for a key with its held replays, and when there are none with the rows
// of the table. Events without a key are independent, and come from both.
func (r *replays) readKeys(ctx context.Context, keys []storeapi.Key, limit int,
	table func(context.Context, []storeapi.Key, int) ([]storeapi.KeyRead, error),
) ([]storeapi.KeyRead, error) {
	own, err := r.own.ReadKeys(ctx, keys, limit)
	if err != nil {
		return nil, err
	}
	reads, err := table(ctx, keys, limit)
	if err != nil {
		return nil, err
	}
	for i, replayed := range own {
		if replayed.Open || replayed.Key.Key == "" && len(replayed.Rows) == 0 {
			reads[i].Open = reads[i].Open && replayed.Open
			continue
		}
		replayed.Rows = r.restore(replayed.Rows)
		reads[i] = replayed // the relay reads the key again when these are settled
	}
	return reads, nil
}

// heldKeys returns the next page of keys with a held replay that nobody waits for.
func (r *replays) heldKeys(ctx context.Context, limit int) (keys []storeapi.Key, err error) {
	r.mu.Lock()
	after := r.after
	r.mu.Unlock()
	keys, after, err = r.own.HeldKeys(ctx, after, limit)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.after = after
	return keys, err
}

// settle records the outcomes of replayed events, and returns the rest of the batch.
func (r *replays) settle(ctx context.Context, batch storeapi.Settlement) (rest storeapi.Settlement, _ storeapi.Settled, _ error) {
	if r == nil {
		return batch, storeapi.Settled{}, nil
	}
	own := ownPart(batch)
	rest = rules.Only(batch, func(id storeapi.RowID) bool { return !isReplay(id) })
	if len(own.Delivered)+len(own.Marks)+len(own.Dead) == 0 {
		return rest, storeapi.Settled{}, nil
	}
	settled, err := r.own.Settle(ctx, own)
	return rest, settled, err
}

// ownPart is what a settlement says about replayed events, under their own ids.
func ownPart(batch storeapi.Settlement) storeapi.Settlement {
	own := rules.Only(batch, isReplay)
	for i := range own.Delivered {
		own.Delivered[i].ID.Hi = 0
	}
	for i := range own.Dropped {
		own.Dropped[i].ID.Hi = 0
	}
	for i := range own.Ignored {
		own.Ignored[i].ID.Hi = 0
	}
	for i := range own.Marks {
		own.Marks[i].ID.Hi = 0
	}
	for i := range own.Dead {
		own.Dead[i].ID.Hi = 0
	}
	return own
}

// compete takes turns between replayed events and the table, so that neither waits for
// all of the other.
func (r *replays) compete(ctx context.Context, q storeapi.ClaimQuery,
	publish func(context.Context, []storeapi.Row) storeapi.Settlement, table func() (storeapi.Claimed, error),
) (claimed storeapi.Claimed, err error) {
	claimer, ok := r.own.(storeapi.Claimer)
	if !ok {
		return table()
	}
	r.mu.Lock()
	tableFirst := r.claimed
	r.claimed = false
	r.mu.Unlock()
	if tableFirst {
		if claimed, err = table(); claimed.Rows > 0 || err != nil {
			return claimed, err
		}
	}
	claimed, err = claimer.Compete(ctx, q, func(ctx context.Context, rows []storeapi.Row) storeapi.Settlement {
		return ownPart(publish(ctx, r.restore(slices.Clone(rows))))
	})
	if claimed.Rows == 0 && err == nil && !tableFirst {
		return table()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claimed = claimed.Rows > 0
	return claimed, err
}
