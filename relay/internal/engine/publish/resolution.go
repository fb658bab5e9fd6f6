package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Resolution gets the payloads that are made when an event is published.
//
// A route with a query (Route.Resolve) sends what the database answers for the
// event at that moment in place of the payload in its row. One query is made for a
// whole batch, or for a whole competing claim. A [driver.Queuer]'s batch is one event.
//
// The query must answer for each event that it is asked for, once; a NULL is an
// answer. One that it leaves out is not dropped: to this relay it has failed, as if
// the destination had been unreachable for it. So nothing is counted, other keys go
// on, and the later events of its key wait behind it. If the query itself fails or
// takes too long, all of the call have failed in this way. Hence a route with a
// query has destinations of its own: what is wrong with its query does
// not pause the others that send to the same place.
//
// Payloads that the row does not have are not known before they are there, so
// memory is set aside for them: an eighth of the budget for each call. Should it not
// do, the events at the end of the call are left for the next one. A payload that is
// larger than that eighth is sent alone.
type Resolution struct {
	store  storeapi.Resolver
	prober storeapi.Prober // nil if the ids need no check
	route  *routing.Route
	server string // the identity of the server that the ids are from; then of the one that answered
	room   int64
	items  []*buffer.Item

	asked    sync.Once
	done     chan struct{}
	err      error
	at       map[storeapi.RowID]int
	payloads [][]byte
	answered []bool
	fits     int // the payloads from here on were let go
	bytes    int64
	sum      int64 // of all, also of those let go
}

// Done is closed when the query has ended. Bytes, Server and Most may be called from then on.
func (r *Resolution) Done() <-chan struct{} { return r.done }

// Bytes is the size of the payloads that are kept.
func (r *Resolution) Bytes() int64 { return r.bytes }

// Server returns the identity of the server that has answered.
func (r *Resolution) Server() string { return r.server }

// ask runs the query, unless that was done. It has half of the time that is left
// for the call.
func (r *Resolution) ask(ctx context.Context) { r.asked.Do(func() { r.query(ctx) }) }

func (r *Resolution) query(ctx context.Context) {
	defer close(r.done)
	r.fits = len(r.items)
	r.payloads, r.answered = make([][]byte, r.fits), make([]bool, r.fits)
	r.at = make(map[storeapi.RowID]int, r.fits)
	ids := make([]storeapi.RowID, r.fits)
	for i, it := range r.items {
		ids[i], r.at[it.Row.ID] = it.Row.ID, i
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
func (r *Resolution) checkIDs(ctx context.Context, ids []storeapi.RowID) error {
	probed, err := r.prober.Probe(ctx, ids)
	for i, it := range r.items[:r.fits] {
		if ref, ok := probed[it.Row.ID]; ok && r.answered[i] && !adapter.SameEvent(it.Row.Ref, ref) {
			r.fits = i
			break
		}
	}
	return err
}

// add takes a row of the result. The payloads of the first events are kept before
// those of later ones, in whatever order they come: each call sends something, and
// no event passes an earlier one of its key.
func (r *Resolution) add(id storeapi.RowID, payload []byte) error {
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
	r.bytes += int64(len(payload))
	for r.bytes > r.room && r.fits > 1 {
		r.fits--
		r.bytes -= int64(len(r.payloads[r.fits]))
		r.payloads[r.fits] = nil
	}
	return nil
}

// row returns an item's row with its payload.
func (r *Resolution) row(it *buffer.Item) (*storeapi.Row, error) {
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
	return errclass.Unavailable(fmt.Errorf("resolve query of route %q: %w", r.route.Topic, err))
}

// Most is how many events a call may hold for its payloads to fit in, by the size
// of those that were seen.
func (r *Resolution) Most() int {
	return int(max(1, r.room*int64(len(r.items))/max(r.sum, 1)))
}
