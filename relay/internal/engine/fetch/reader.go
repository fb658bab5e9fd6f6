package fetch

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Reader brings pending rows into the buffer, by a fetch or from the log stream. It owns
// what the last read has shown about the outbox.
//
// A fetch asks for the lowest pending rows that are not in the buffer. It never asks for
// the rows above the last id. Ids are drawn at insert and become visible at commit, so a
// lower id may appear later, and the next event of its key must not overtake it. The only
// lower bound is one that the store has proven (floor.go).
type Reader struct {
	*env.Env
	Events      readerEvents
	Connection  *env.Connection
	Membership  *membership.Membership
	Poller      *poll.Poller
	Changes     *buffer.Changes
	Floors      *poll.Floors
	Tailer      *Tailer
	Stream      *StreamPacer
	Router      *destinations.Router
	Buffer      *buffer.Buffer
	Breaker     *destinations.Breaker
	Evictor     *Evictor
	Lookahead   *buffer.Lookahead
	Bypass      *Bypass
	LookBypass  *Bypass
	HeldKeys    *heldkeys.HeldKeys
	Maintenance *settle.Maintenance
	Records     *branches.BranchRegistry
	RecordCheck *branches.RecordCheck
	Expiry      *branches.RecordExpiry

	idsReused bool      // the last fetch found another event under a buffered id
	Failing   bool      // the last fetch failed
	looked    bool      // the last fetch was a look, so the next is an ordinary one
	Empty     bool      // the last fetch was sent after the last change, and found nothing
	EmptyAt   int       // changes.count at that fetch
	DueSince  time.Time // since when some row of our lanes has always been due; zero if none is

	// futileSince is since when all fetches have brought only rows that must be fetched again, or zero.
	futileSince time.Time
	restUntil   time.Time
}

// readerEvents are the results of a read that concern the whole pump.
type readerEvents interface {
	PausesRead(paused []driver.Control)
	ServerChanged(identity string)
}

const (
	// longestFutileRest bounds what a key that waits for a settlement adds to the latency of others.
	longestFutileRest = 250 * time.Millisecond
)

func (r *Reader) Reset() {
	r.Empty = false
	r.ForgetDue()
	r.Bypass.reset()
	r.LookBypass.reset()
}

func (r *Reader) bypassOf(lk *buffer.Look) *Bypass {
	if lk != nil {
		return r.LookBypass
	}
	return r.Bypass
}

func (r *Reader) ForgetDue() { r.DueSince, r.futileSince = time.Time{}, time.Time{} }

// Step starts the next read if it is due and the buffer has room.
func (r *Reader) Step(now time.Time) {
	if r.Loop.Stopping || r.Changes.Reading() || !r.Membership.Serves() || !r.Membership.MayPublish(now) {
		return
	}
	rows, bytes := r.Buffer.Room()
	if rows == 0 && r.Evictor.MakeRoom(now) {
		rows, bytes = r.Buffer.Room()
	}
	if rows == 0 { // a settle will make room
		return
	}
	if !r.Loop.Reached(r.restUntil, now) {
		return
	}
	if r.Lookahead.Rows == 0 {
		r.LookBypass.reset()
	}
	due := !r.Failing && r.Lookahead.Due(now) // a look that fails must not hold up other topics
	if due {
		r.Poller.FetchSoon()
	}
	looks := due && !r.looked
	switch {
	case r.Tailer.Up:
		r.StepTailing(driver.FetchQuery{Rows: rows, Bytes: bytes}, looks, now)
	case r.Poller.Due(now):
		q := driver.FetchQuery{Lanes: r.Membership.LanesToFetch(), Without: r.without(looks, now), Rows: rows, Bytes: bytes}
		r.Poller.BeginFetch(&q, now)
		r.Floors.Apply(&q, now)
		r.fetch(q, looks, now)
	}
}

// without returns the topics that the next read must leave out.
func (r *Reader) without(looks bool, now time.Time) []string {
	if looks {
		return r.Lookahead.Others(r.Evictor.without(now))
	}
	return r.Lookahead.Without(r.Evictor.without(now))
}

func (r *Reader) StepTailing(q driver.FetchQuery, looks bool, now time.Time) {
	r.Poller.Doorbell.Wake() // the log notifies, so the writers need not
	if !r.Loop.Reached(r.Stream.NextRead(r.Failing, now), now) {
		return
	}
	if q.Without = r.without(looks, now); looks || r.Failing {
		r.Changes.Gap() // the stream has passed the skipped rows, or those of a fetch whose reply was lost
	}
	if r.Stream.BeginRead(q.Without, now) {
		r.readStream(q, now)
		return
	}
	if r.Stream.source == nil {
		r.Poller.BeginQuery(&q, now)
	} else {
		q.Tailing, q.Sweep = true, r.Changes.InStep && !r.Poller.Soon
		r.Poller.BeginSweep()
	}
	if !r.Tailer.caughtUp || !r.Stream.needsScan(now) {
		r.Floors.Apply(&q, now)
	}
	r.fetch(q, looks, now)
}

func (r *Reader) fetch(q driver.FetchQuery, looks bool, now time.Time) {
	excluded := r.Buffer.Exclusion()
	q.Skip, q.Probe = excluded.IDs, excluded.Probes()
	var lk *buffer.Look
	if looks {
		lk = r.Lookahead.Begin(&q, r.Evictor.allowances(now), now)
	}
	r.bypassOf(lk).apply(&q)
	v := r.Changes.BeginRead(q, excluded, lk, now)
	rr := r.RecordCheck.BeginFetch()
	r.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		f, err := r.DB.Store.Fetch(rr.Context(ctx), q)
		if err == nil {
			err = rr.Complete(ctx, &f)
		}
		return func() {
			r.Changes.EndRead()
			r.Fetched(v, rr, f, err)
		}
	})
}

func (r *Reader) Fetched(v *buffer.View, rr *branches.RecordRead, f driver.Fetched, err error) {
	now := time.Now()
	r.Metrics.Fetched(now.Sub(v.Sent))
	r.Health.Note("fetch", err)
	if r.looked = v.Look != nil; r.looked {
		r.Lookahead.Returned(err != nil, now)
	}
	passed := v.Query.WithoutKeys != nil
	if r.Failing = err != nil; r.Failing {
		if passed {
			r.bypassOf(v.Look).endPass(false, v.Sent, now)
		}
		r.Empty, r.futileSince = false, time.Time{}
		r.Poller.Failed(now)
		if r.Loop.Once {
			r.Loop.Fail(err)
		}
		return
	}
	if f.Server != "" && f.Server != r.Connection.Server.Identity {
		r.Events.ServerChanged(f.Server)
		return
	}
	r.Records.Take(rr, f.Paused, true)
	r.Events.PausesRead(f.Paused)
	if schemas, ok := r.DB.Store.(driver.MultiSchema); ok {
		r.Health.NoteSchemas(schemas.Troubles())
	}
	r.Connection.NoteClock(f.Now, now)
	if passed { // its time says nothing about the need for floors
		r.bypassOf(v.Look).passed(&f, v.Sent, now)
		r.Poller.FetchSoon()
	} else {
		r.bypassOf(v.Look).fetched(&f, now)
		r.Floors.Learn(v.Query, f, r.Poller.Budget.ServerTime(f, v.Sent, now))
	}
	taken, dropped := 0, true
	if r.complete(v, f) {
		taken, dropped = r.Take(v, f, true)
		if v.Look != nil {
			r.Lookahead.End(v.Look, &f, dropped, v.Sent, now)
			r.Poller.FetchWithinBudget() // a look leaves topics out, and does not arm the store
		}
	}
	for _, k := range f.Due {
		r.HeldKeys.RequestRead(k)
	}
	if f.Scheduled {
		r.Maintenance.PromoteSoon()
	}
	if v.Look == nil && !passed { // looks and passes leave rows out
		r.restIfFutile(taken == 0 && dropped, now)
	}
	dropped = dropped || passed // the rows that a pass has left out are still due
	some := taken > 0 || dropped
	r.noteDue(v, some, now)
	r.Empty = !some && !f.More && !f.Scheduled && len(f.Due) == 0 && v.Count == r.Changes.Count && !v.Query.Peek
	if r.EmptyAt = v.Count; r.Loop.Once && r.Empty && v.Query.Floors != nil {
		// A fetch with floors may miss a topic for a while, so a Drain ends only on one without.
		r.Empty = false
		r.Floors.Suspend()
		r.Poller.FetchSoon()
	}
	r.Poller.Fetched(v.Query, v.Sent, f, taken, dropped, now)
	r.Tailer.fetched(f.More)
	r.Stream.Fetched(v, f.More, taken, now)
	r.RecordCheck.Fetched()
}

// restIfFutile spaces the fetches whose rows cannot be taken, as while the database refuses the
// settlement of their key. The rest is an eighth of the time for which that has lasted.
func (r *Reader) restIfFutile(futile bool, now time.Time) {
	switch {
	case !futile:
		r.futileSince = time.Time{}
	case r.futileSince.IsZero():
		r.futileSince = now
	default:
		r.restUntil = now.Add(min(now.Sub(r.futileSince)/8, longestFutileRest, r.DB.PollInterval))
	}
}

// complete reports whether a fetch has left out only buffered and skipped rows. If ids were
// reused, the waiting rows are dropped, and fetches count again once those in flight have left.
func (r *Reader) complete(v *buffer.View, f driver.Fetched) bool {
	complete, reused := v.Excluded.Confirm(f.Probed)
	if v.Look != nil && !r.Lookahead.Confirm(v.Look, f.Probed) {
		complete = false
	}
	if reused {
		if !r.idsReused {
			r.Log.Warn("row ids were reused: reading the outbox again")
		}
		r.Buffer.DropWhere(buffer.EveryQueue)
	}
	if r.idsReused = reused; !complete {
		r.Changes.Gap()
	}
	return complete
}

func (r *Reader) readStream(q driver.FetchQuery, now time.Time) {
	v, source := r.Changes.BeginRead(q, r.Buffer.Exclusion(), nil, now), r.Stream.source
	rr := r.RecordCheck.BeginStream()
	r.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		t, err := source.Next(rr.Context(ctx), q.Rows, q.Bytes)
		if err == nil {
			err = rr.Complete(ctx, &t.Fetched)
		}
		return func() {
			r.Changes.EndRead()
			switch {
			case r.Stream.source != source: // the stream has ended, which was a gap
			case err != nil:
				r.Tailer.end(err)
			default:
				r.Records.Take(rr, t.Paused, !t.Now.IsZero())
				r.streamed(v, t)
			}
		}
	})
}

func (r *Reader) streamed(v *buffer.View, t driver.Tailed) {
	now := time.Now()
	if !t.Now.IsZero() {
		r.Events.PausesRead(t.Paused)
	}
	if slices.ContainsFunc(t.Rows, v.Excluded.ReusedBy) || slices.ContainsFunc(t.Closed, v.Excluded.ReusedBy) {
		t.Rows, t.Closed, t.Gap = nil, nil, true
	}
	excluded := func(row driver.Row) bool { // as a fetch would have
		_, paused := slices.BinarySearch(v.Query.Without, row.Topic)
		return paused || v.Excluded.Find(row.ID) != nil
	}
	t.Rows, t.Closed = slices.DeleteFunc(t.Rows, excluded), slices.DeleteFunc(t.Closed, excluded)
	taken, _ := r.Take(v, t.Fetched, false)
	if taken > 0 {
		r.Metrics.Tailed.Add(int64(taken))
		r.noteDue(v, true, now)
	}
	r.Stream.Streamed(t, taken, now)
}

// noteDue maintains dueSince. Rows that wait for an unavailable destination are excluded
// from the fetch, but still count as due. Rows that an operator paused do not.
func (r *Reader) noteDue(v *buffer.View, some bool, now time.Time) {
	switch {
	case some && r.DueSince.IsZero():
		r.DueSince = now
	case !some && !v.Query.Peek && len(r.Buffer.Items)+r.Lookahead.Rows == 0 && len(r.Breaker.Open) == 0:
		r.DueSince = time.Time{}
	}
}

// Take puts the rows of a reply into the buffer. It returns their number with the skipped ones,
// and whether it dropped rows that a later fetch must bring again. confirmed says that the same
// snapshot has checked the buffered rows.
func (r *Reader) Take(v *buffer.View, f driver.Fetched, confirmed bool) (taken int, dropped bool) {
	slab := make([]state.Item, 0, len(f.Rows)+len(f.Closed))
	newItem := func(row *driver.Row) *state.Item {
		slab = append(slab, state.Item{Row: *row, Confirmed: confirmed})
		return &slab[len(slab)-1]
	}
	for i := range f.Rows {
		row := &f.Rows[i]
		ok, again := false, true
		if !r.HeldKeys.Has(row.Key) {
			ok, again = r.admit(v, row)
		}
		if dropped = dropped || again; !ok {
			continue
		}
		t := r.Router.Route(row)
		if t != nil && t.Route.Record != "" {
			r.Records.Meet(t)
		}
		if t == nil || r.Router.Paused(t) { // it may have been paused since the query
			continue
		}
		r.Expiry.Meet(t)
		switch r.Lookahead.Place(v.Look, row, t) {
		case buffer.ToBuffer:
			r.Buffer.Add(newItem(row), t, false)
		case buffer.ToSkipped:
			taken++
		case buffer.ToHeld:
			r.HeldKeys.HoldFrom(newItem(row))
		case buffer.ToTable:
			v.Touch(row.Key)
			dropped = true
		}
	}
	// These rows are to be marked as held. They must not wait for the work on their key,
	// because that work may be waiting for the mark.
	for i := range f.Closed {
		row := &f.Closed[i]
		if r.Router.Paused(r.Router.Topic(row.Topic)) {
			continue
		}
		ok, again := r.admit(v, row)
		if dropped = dropped || again; ok {
			r.HeldKeys.MarkBehind(newItem(row))
		}
	}
	if len(slab) < cap(slab) {
		r.Changes.Gap()
	}
	return taken + len(slab), dropped
}

// admit reports whether a row of a reply may be taken, and if not, whether to fetch it again soon.
func (r *Reader) admit(v *buffer.View, row *driver.Row) (ok, again bool) {
	if it := r.Buffer.Items[row.ID]; it != nil {
		reused := it.Row.EventID != row.EventID
		if reused {
			v.Touch(row.Key)
		}
		return false, reused
	}
	if _, touched := v.Touched[row.Key]; touched {
		return false, true
	}
	return v.Lost == driver.Lanes{} || !v.Lost.Has(driver.LaneOf(row.Key.Key, row.EventID)), false
}
