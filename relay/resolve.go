package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// # Payloads made when an event is published
//
// A route with a query (Route.Resolve) sends what the database answers for the
// event at that moment in place of the payload in its row. One query is made for a
// whole batch, or for a whole competing claim. A [Queuer]'s batch is one event.
//
// The query must answer for each event that it is asked for, once; a NULL is an
// answer. One that it leaves out is not dropped: to this relay it has failed, as if
// the destination had been unreachable for it. So nothing is counted, other keys go
// on, and the later events of its key wait behind it. If the query itself fails or
// takes too long, all of the call have failed in this way. Hence a route with a
// query has destinations of its own (router.go): what is wrong with its query does
// not pause the others that send to the same place.
//
// Payloads that the row does not have are not known before they are there, so
// memory is set aside for them: an eighth of the budget for each call. Should it not
// do, the events at the end of the call are left for the next one.
type resolution struct {
	store  Resolver
	prober Prober // nil if the ids need no check
	route  *route
	server string // the identity of the server that the ids are from; then of the one that answered
	room   int64
	items  []*item

	asked    sync.Once
	done     chan struct{} // closed when the query has ended
	err      error
	at       map[RowID]int
	payloads [][]byte
	answered []bool
	fits     int // the payloads from here on were let go
	bytes    int64
	sum      int64 // of all, also of those let go
}

// errNoRoom is the result of an event that was not sent because the payloads of
// those before it filled the memory. It is nobody's failure.
var errNoRoom = errors.New("left for the next call: no memory for its payload")

// errLeftOut is the failure of an event for which the query had no answer.
var errLeftOut = Hint(errors.New("it left this event out"), "let it return a row for each id, with an outer join to what may be gone")

// resolveShare is the part of the memory that is set aside for a call.
const resolveShare = 8

func (r *resolution) include(items []*item) { r.items = append(r.items, items...) }

// ask runs the query, unless that was done. It has half of the time that is left
// for the call.
func (r *resolution) ask(ctx context.Context) { r.asked.Do(func() { r.query(ctx) }) }

func (r *resolution) query(ctx context.Context) {
	defer close(r.done)
	r.fits = len(r.items)
	r.payloads, r.answered = make([][]byte, r.fits), make([]bool, r.fits)
	r.at = make(map[RowID]int, r.fits)
	ids := make([]RowID, r.fits)
	for i, it := range r.items {
		ids[i], r.at[it.row.ID] = it.row.ID, i
	}
	deadline, _ := ctx.Deadline() // a call always has one
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	server, err := r.store.Resolve(ctx, r.route.Resolve, ids, r.add)
	if err == nil && server != r.server {
		r.server, err = server, errors.New("another server answered")
	}
	if err == nil && r.prober != nil {
		err = r.checkIDs(ctx, ids)
	}
	if err != nil {
		r.err = r.fail(err)
	}
}

// checkIDs ends the batch before the first event that no longer has its id, because the payload
// may be that of another event. A later fetch brings the rest again. The check costs one more
// round trip.
func (r *resolution) checkIDs(ctx context.Context, ids []RowID) error {
	probed, err := r.prober.Probe(ctx, ids)
	for i, it := range r.items[:r.fits] {
		if ref, ok := probed[it.row.ID]; ok && r.answered[i] && !it.row.isEvent(ref) {
			r.fits = i
			break
		}
	}
	return err
}

// add takes a row of the result. The payloads of the first events are kept before
// those of later ones, in whatever order they come: each call sends something, and
// no event passes an earlier one of its key.
func (r *resolution) add(id RowID, payload []byte) error {
	i, ok := r.at[id]
	switch {
	case !ok:
		return Hint(errors.New("it returned an id that it was not asked for"), "let its WHERE select the ids of its parameter")
	case r.answered[i]:
		return Hint(errors.New("it returned an id twice"), "join at most one row to each id")
	}
	r.answered[i] = true
	r.sum += int64(len(payload))
	if i >= r.fits {
		return nil
	}
	r.payloads[i] = slices.Clone(payload)
	r.bytes += int64(len(payload))
	for r.bytes > r.room && r.fits > 1 {
		r.fits--
		r.bytes -= int64(len(r.payloads[r.fits]))
		r.payloads[r.fits] = nil
	}
	return nil
}

// row returns an item's row with its payload.
func (r *resolution) row(it *item) (*Row, error) {
	i := r.at[it.row.ID]
	switch {
	case r.err != nil:
		return nil, r.err
	case i >= r.fits:
		return nil, errNoRoom
	case !r.answered[i]:
		return nil, r.fail(errLeftOut)
	}
	row := it.row
	row.Payload = r.payloads[i]
	return &row, nil
}

func (r *resolution) fail(err error) error {
	return Unavailable(fmt.Errorf("resolve query of route %q: %w", r.route.Topic, err))
}

// most is how many events a call may hold for its payloads to fit in, by the size
// of those that were seen.
func (r *resolution) most() int {
	return int(max(1, r.room*int64(len(r.items))/max(r.sum, 1)))
}
