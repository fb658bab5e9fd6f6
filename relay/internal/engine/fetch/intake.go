package fetch

import (
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/fairness"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/poll"
)

// Intake decides about each row of a reply. It has no state.
type Intake struct {
	router   *destinations.Router
	buffer   *buffer.Buffer
	poller   *poll.Poller
	heldKeys *heldkeys.HeldKeys
	registry *branches.Registry
}

// NewIntake returns the intake of a buffer.
func NewIntake(router *destinations.Router, b *buffer.Buffer, poller *poll.Poller, heldKeys *heldkeys.HeldKeys, registry *branches.Registry) *Intake {
	return &Intake{router: router, buffer: b, poller: poller, heldKeys: heldKeys, registry: registry}
}

// take puts the rows of a reply into the buffer. It returns their number with the skipped ones,
// and whether it dropped rows that a later fetch must bring again. confirmed says that the same
// snapshot has checked the buffered rows.
func (in *Intake) take(rd *read, reply *storeapi.Fetched, confirmed bool) (taken int, dropped bool) {
	slab := make([]buffer.Item, 0, len(reply.Rows)+len(reply.Closed))
	newItem := func(row *storeapi.Row) *buffer.Item {
		slab = append(slab, buffer.NewItem(row, confirmed))
		return &slab[len(slab)-1]
	}
	for i := range reply.Rows {
		row := &reply.Rows[i]
		ok, again := false, true
		if !in.heldKeys.Has(row.Key) {
			ok, again = in.admit(rd.view, row)
		}
		dropped = dropped || again
		if !ok {
			continue
		}
		t := in.route(row)
		if t == nil {
			continue
		}
		switch rd.filtered.Place(row, t) {
		case fairness.ToBuffer:
			in.buffer.Add(newItem(row), t, false)
		case fairness.ToSkipped:
			taken++
		case fairness.ToHeld:
			in.heldKeys.HoldFrom(newItem(row))
		case fairness.ToTable:
			rd.view.Touch(row.Key)
			dropped = true
		}
	}
	// These rows are to be marked as held. They must not wait for the work on their key,
	// because that work may be waiting for the mark.
	for i := range reply.Closed {
		row := &reply.Closed[i]
		if in.router.Paused(in.router.Topic(row.Topic)) {
			continue
		}
		ok, again := in.admit(rd.view, row)
		dropped = dropped || again
		if ok {
			in.heldKeys.MarkBehind(newItem(row))
		}
	}
	if len(slab) < cap(slab) {
		in.poller.ReadAgain(cadence.RowsLeftBehind)
	}
	return taken + len(slab), dropped
}

// admit reports whether a row of a reply may be taken, and if not, whether to fetch it again soon.
func (in *Intake) admit(v *buffer.View, row *storeapi.Row) (ok, again bool) {
	if it := in.buffer.Item(row.ID); it != nil {
		reused := it.Row.EventID != row.EventID
		if reused {
			v.Touch(row.Key)
		}
		return false, reused
	}
	if in.buffer.Locked.Has(row) || in.buffer.Unmarked.Has(row.Key) {
		return false, false
	}
	if v.Touched(row.Key) {
		return false, true
	}
	return !v.Lost(row), false
}

// route returns the topic of a row, or nil if the row must stay in the table.
func (in *Intake) route(row *storeapi.Row) *destinations.Topic {
	t := in.router.Route(row)
	if t == nil {
		return nil
	}
	in.registry.Meet(t)
	if in.router.Paused(t) { // it may have been paused since the query
		return nil
	}
	in.registry.NoteUsed(t)
	return t
}
