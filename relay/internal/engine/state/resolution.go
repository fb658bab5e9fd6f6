package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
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
type Resolution struct {
	Store  driver.Resolver
	Prober driver.Prober // nil if the ids need no check
	Route  *routing.Route
	Server string // the identity of the server that the ids are from; then of the one that answered
	Room   int64
	items  []*Item

	asked    sync.Once
	Done     chan struct{} // closed when the query has ended
	err      error
	at       map[driver.RowID]int
	payloads [][]byte
	answered []bool
	fits     int // the payloads from here on were let go
	Bytes    int64
	sum      int64 // of all, also of those let go
}

func (r *Resolution) Include(items []*Item) { r.items = append(r.items, items...) }

// Ask runs the query, unless that was done. It has half of the time that is left
// for the call.
func (r *Resolution) Ask(ctx context.Context) { r.asked.Do(func() { r.query(ctx) }) }

func (r *Resolution) query(ctx context.Context) {
	defer close(r.Done)
	r.fits = len(r.items)
	r.payloads, r.answered = make([][]byte, r.fits), make([]bool, r.fits)
	r.at = make(map[driver.RowID]int, r.fits)
	ids := make([]driver.RowID, r.fits)
	for i, it := range r.items {
		ids[i], r.at[it.Row.ID] = it.Row.ID, i
	}
	deadline, _ := ctx.Deadline() // a call always has one
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	server, err := r.Store.Resolve(ctx, r.Route.Resolve, ids, r.add)
	if err == nil && server != r.Server {
		r.Server, err = server, errors.New("another server answered")
	}
	if err == nil && r.Prober != nil {
		err = r.checkIDs(ctx, ids)
	}
	if err != nil {
		r.err = r.fail(err)
	}
}

// checkIDs ends the batch before the first event that no longer has its id, because the payload
// may be that of another event. A later fetch brings the rest again. The check costs one more
// round trip.
func (r *Resolution) checkIDs(ctx context.Context, ids []driver.RowID) error {
	probed, err := r.Prober.Probe(ctx, ids)
	for i, it := range r.items[:r.fits] {
		if ref, ok := probed[it.Row.ID]; ok && r.answered[i] && !IsEvent(&it.Row, ref) {
			r.fits = i
			break
		}
	}
	return err
}

// add takes a row of the result. The payloads of the first events are kept before
// those of later ones, in whatever order they come: each call sends something, and
// no event passes an earlier one of its key.
func (r *Resolution) add(id driver.RowID, payload []byte) error {
	i, ok := r.at[id]
	switch {
	case !ok:
		return errclass.Hint(errors.New("it returned an id that it was not asked for"), "let its WHERE select the ids of its parameter")
	case r.answered[i]:
		return errclass.Hint(errors.New("it returned an id twice"), "join at most one row to each id")
	}
	r.answered[i] = true
	r.sum += int64(len(payload))
	if i >= r.fits {
		return nil
	}
	r.payloads[i] = slices.Clone(payload)
	r.Bytes += int64(len(payload))
	for r.Bytes > r.Room && r.fits > 1 {
		r.fits--
		r.Bytes -= int64(len(r.payloads[r.fits]))
		r.payloads[r.fits] = nil
	}
	return nil
}

// Row returns an item's row with its payload.
func (r *Resolution) Row(it *Item) (*driver.Row, error) {
	i := r.at[it.Row.ID]
	switch {
	case r.err != nil:
		return nil, r.err
	case i >= r.fits:
		return nil, errclass.ErrNoRoom
	case !r.answered[i]:
		return nil, r.fail(errclass.ErrLeftOut)
	}
	row := it.Row
	row.Payload = r.payloads[i]
	return &row, nil
}

func (r *Resolution) fail(err error) error {
	return errclass.Unavailable(fmt.Errorf("resolve query of route %q: %w", r.Route.Topic, err))
}

// Most is how many events a call may hold for its payloads to fit in, by the size
// of those that were seen.
func (r *Resolution) Most() int {
	return int(max(1, r.Room*int64(len(r.items))/max(r.sum, 1)))
}
