package mongodb

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/limits"
)

// maxDue bounds the due retries that one fetch looks at.
const maxDue = 256

// rowTime is what each event adds to the fetches besides being read. They pass over it while it is
// in flight or another relay's, and after it was deleted.
const rowTime = 50 * time.Microsecond

// Fetch implements relay.Store. It writes only to block a malformed document.
func (s *Store) Fetch(ctx context.Context, q relay.FetchQuery) (out relay.Fetched, err error) {
	if q.Arm > 0 { // before the snapshot, or an insert between the two would not ring
		s.bell.arm(q.Arm)
	}
	s.floorer.wanted.Store(q.Floors != nil)
	err = s.read(ctx, "fetch", func(ctx context.Context, db *mongobase.DB) error {
		f := fetch{db: db, q: q, longest: limits.LongestWait(ctx, s.db.cfg.MaxBackoff)}
		err := f.run(ctx, &s.pace, &s.floorer)
		out = f.out
		return err
	})
	out.Armed = err == nil && q.Arm > 0 && len(out.Rows)+len(out.Closed) == 0
	if !out.Armed && (q.Arm > 0 || q.Disarm) {
		s.bell.disarm()
	}
	if err != nil {
		return relay.Fetched{}, err
	}
	return out, nil
}

// fetch is one fetch in one snapshot.
type fetch struct {
	db      *mongobase.DB
	q       relay.FetchQuery
	longest time.Duration
	out     relay.Fetched
}

func (f *fetch) run(ctx context.Context, p *pace, fl *floorer) error {
	likely, proof := fl.beginProof(ctx, f.db)
	defer proof()
	o, err := readOverview(ctx, f.db, f.q.Probe)
	if err != nil {
		return err
	}
	f.out = relay.Fetched{Server: o.format.Outbox.Hex(), Now: o.now, Paused: o.paused, Probed: o.probed}
	turn := p.after.Load()
	f.out.Rows, f.out.More, err = scanLanes(ctx, f.db, f.q, p, likely)
	if err == nil && likely != nil {
		// The server reads all of its oplog for the proof, however often the relay fetches.
		scanned := time.Now()
		proven := fl.complete(ctx, f.db, proof())
		f.out.Exempt = time.Since(scanned)
		if proven != likely {
			f.out.Rows = nil // two scans must not be in memory at once
			p.after.Store(turn)
			f.out.Rows, f.out.More, err = scanLanes(ctx, f.db, f.q, p, proven)
		}
	}
	f.out.Exempt += rowTime * time.Duration(len(f.out.Rows))
	if err == nil && o.anyHeld {
		err = f.separateClosed(ctx)
	}
	if err != nil || f.q.Peek {
		return err
	}
	if o.anyHeld {
		if err := f.readRetries(ctx); err != nil {
			return err
		}
	}
	return f.readSchedule(ctx)
}

// separateClosed moves the rows of keys that have held rows from Rows to Closed.
func (f *fetch) separateClosed(ctx context.Context) error {
	held, err := firstHeld(ctx, f.db, keysOf(f.out.Rows), 1)
	f.out.Rows = slices.DeleteFunc(f.out.Rows, func(r relay.Row) bool {
		if len(held[r.Key]) == 0 {
			return false
		}
		f.out.Closed = append(f.out.Closed, relay.Row{Ref: r.Ref, Key: r.Key})
		return true
	})
	return err
}

func keysOf(rows []relay.Row) []relay.Key {
	keys := make([]relay.Key, len(rows))
	for i := range rows {
		keys[i] = rows[i].Key
	}
	return ordered(keys)
}

// readRetries finds the keys whose first held row is due, and when the next retry is.
func (f *fetch) readRetries(ctx context.Context) error {
	now, last := f.out.Now, f.out.Now.Add(f.longest)
	retries := func(at bson.M, limit int) ([]mongobase.Event, error) {
		filter := and(mongobase.Retrying(), bson.M{"retry_at": at})
		if len(f.q.Without) > 0 {
			filter["topic"] = bson.M{"$nin": f.q.Without}
		}
		if others := otherLanes(f.q); others != nil {
			filter["lane"] = bson.M{"$nin": others}
		}
		return query{mongobase.IndexRetry, filter, limit}.fields(ctx, f.db, "topic", "key", "seq", "retry_at")
	}
	due, err := retries(bson.M{"$lte": now}, maxDue)
	if err != nil {
		return err
	}
	beyond, err := retries(bson.M{"$gt": last}, maxDue)
	if err != nil {
		return err
	}
	next, err := retries(bson.M{"$gt": now, "$lte": last}, 1)
	if err != nil {
		return err
	}
	if len(next) > 0 {
		f.expect(next[0].Retry)
	}
	due = append(due, beyond...)
	keys := make([]relay.Key, len(due))
	for i := range due {
		keys[i] = due[i].Key
	}
	held, err := firstHeld(ctx, f.db, ordered(keys), 1)
	for _, e := range due {
		first := e.Key.Key == "" || len(held[e.Key]) > 0 && held[e.Key][0].ID == e.ID
		if first && !slices.Contains(f.out.Due, e.Key) {
			f.out.Due = append(f.out.Due, e.Key)
		}
	}
	return err
}

// readSchedule finds out whether Promote has work, and when it next will.
func (f *fetch) readSchedule(ctx context.Context) error {
	events, err := unsorted(manyUnsorted+1).fields(ctx, f.db, "available_at", "seq", "created_at")
	if err != nil {
		return err
	}
	f.out.Scheduled = len(events) > manyUnsorted
	for _, e := range events {
		if e.Available.After(f.out.Now) {
			f.expect(e.Available)
		} else if e.Unpromoted(f.out.Now) {
			f.out.Scheduled = true
		}
	}
	first, err := query{mongobase.IndexParked, mongobase.Parked(), 1}.fields(ctx, f.db, "available_at")
	if err != nil || len(first) == 0 {
		return err
	}
	if first[0].Available.After(f.out.Now) {
		f.expect(first[0].Available)
	}
	due, err := parkedAndDue(f.out.Now, 1).exists(ctx, f.db)
	f.out.Scheduled = f.out.Scheduled || due
	return err
}

// expect lowers Next to the wait until t.
func (f *fetch) expect(t time.Time) {
	wait := min(t.Sub(f.out.Now), limits.LongestNext)
	f.out.Next = min(cmp.Or(f.out.Next, wait), wait)
}
