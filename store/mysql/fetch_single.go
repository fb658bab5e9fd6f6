package mysql

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
)

// A read costs the server time for each statement, for each table in it and for its parsing, and
// little for its rows. So the usual read is a single prepared SELECT, which is a snapshot without a
// transaction. It keeps no position but the floors, because a late commit, a TRUNCATE or a restore
// could invalidate one. Of the pauses and the records of branches it reads a digest, which confirms
// the list of the last transaction.
//
// The answer is discarded, and a transaction reads again, in these cases:
//
//   - It comes from another server or a read-only one. A proxy may send a lone SELECT to a replica.
//   - The digest has changed.
//   - It shows a held or scheduled row that the statement did not expect.
//   - A probed row is missing, and may lie where the statement does not look.
//   - It has reached its limit, or does not fit into the fetch.

// scope is the rows that a single statement reads.
type scope int

const (
	// allStates is for an outbox without held or scheduled rows, and proves that it has none. So it
	// needs no subquery on the outbox, and answers a full fetch too.
	allStates scope = iota
	// readyRows is for a peek beside held or scheduled rows.
	readyRows
	// aboveFloors is for a peek with floors.
	aboveFloors
)

// singleRead is the plan of a single statement.
type singleRead struct {
	scope    scope
	inFlight idMap
	lowest   int64 // the first id of aboveFloors
	looksUp  bool  // it looks up the key of each row
	few      bool  // it ends at fewRows
}

// singleAnswer is what a single statement has shown beside its rows.
type singleAnswer struct {
	trusted bool // the server and the controls are the known ones
	waiting bool // a row is held or scheduled, and the statement did not expect that
	rows    int
	foreign int // rows of other lanes, and of topics that are left out
	closed  map[storeapi.Key]bool
}

// readSingle runs querySingle, and reports whether its answer is complete.
func (f *fetch) readSingle(ctx context.Context, c *conn) (bool, error) {
	opened := f.db.opened.Load()
	if opened == nil {
		return false, errNotOpen
	}
	plan, controls := f.short.single, f.cursor.short.knownControls()
	limit, take := f.takeShort()
	if plan.few {
		limit = min(limit, fewRows)
	}
	limit += len(f.q.Probe)
	f.out.Probed, f.out.Paused = horizon.Absent(f.q.Probe), slices.Clone(controls.list)
	answer := singleAnswer{closed: map[storeapi.Key]bool{}}
	began := time.Now()
	err := f.sendSingle(ctx, c, plan.statement(&f.db.sql, identityOf(opened.server), f.q, limit), func(v row) error {
		f.out.Now, f.out.Server = moment(v[columnNow]), text(v[columnServer])
		primary := f.out.Server == opened.identity && !isReadOnly(variable(v[columnReadOnly]))
		answer.trusted = primary && integer(v[columnControls]) == controls.digest
		if !answer.trusted || v[columnEvent] == nil {
			return nil
		}
		return f.readSingleRow(v, &answer, take)
	})
	if errors.Is(err, errPrepared) {
		return false, nil // if preparing was not the cause, the transaction fails too
	}
	if err != nil {
		return false, err
	}
	cut := answer.rows >= limit
	if answer.waiting {
		f.cursor.short.waiting.Store(true)
	} else if cut && answer.foreign > 0 { // the waiting rows may all be of topics that allStates leaves out
		f.cursor.short.waiting.Store(false)
	}
	if !answer.trusted || answer.waiting || cut {
		return false, nil
	}
	if !f.probesAreDecided() || !f.acceptShort() {
		return false, nil
	}
	if keys := len(answer.closed); f.floors != nil && keys > 0 {
		f.out.Exempt = f.floorer.checks.exempt(keys, time.Since(began))
	}
	f.setAside(answer.closed)
	return true, nil
}

func (f *fetch) sendSingle(ctx context.Context, c *conn, t template, read func(row) error) error {
	if err := c.beginAlone(ctx); err != nil {
		return err
	}
	f.trips++
	t.text = within(ctx, controlsFor(f.q, t.text))
	if !f.db.preparing.allowed(time.Now()) || f.floorer.needsLabel(f.floors) {
		return c.queryAll(ctx, "", f.floorer.inserts.label([]statement{{t.bound(), read}}))
	}
	err := c.queryPrepared(ctx, t, read)
	f.db.preparing.note(err, time.Now())
	return err
}

// readSingleRow reads a row of querySingle that has an event.
func (f *fetch) readSingleRow(v row, answer *singleAnswer, take func(row) error) error {
	plan, event := f.short.single, v[columnEvent:]
	ready, closed := integer(v[columnState]) == 0, integer(v[columnClosed]) != 0
	answer.rows++
	closedWithoutLookUp := closed && !plan.looksUp
	if plan.scope == allStates && !ready || closedWithoutLookUp {
		answer.waiting = true
	}
	if plan.inFlight.of(integer(event[0])) == markProbed {
		return readProbed(f.out.Probed)(event)
	}
	if answer.waiting {
		return nil
	}
	key := storeapi.Key{Topic: text(event[3]), Key: text(event[4])}
	if !f.wants(key.Topic, uint8(integer(v[columnLane]))) {
		answer.foreign++
		return nil
	}
	if v[columnFirst] != nil && integer(v[columnFirst]) < f.floors.Of(key.Topic) {
		return errBelowFloor
	}
	if plan.looksUp && key.Key != "" {
		answer.closed[key] = closed
	}
	return take(event)
}

func (f *fetch) wants(topic string, lane uint8) bool {
	return (f.q.Lanes == nil || f.q.Lanes.Has(lane)) && !slices.Contains(f.q.Without, topic)
}

// probesAreDecided reports whether the probed rows that the single statement has not found are gone.
func (f *fetch) probesAreDecided() bool {
	scope := f.short.single.scope
	if scope == aboveFloors || scope == allStates && len(f.q.Without) == 0 {
		return true
	}
	return !slices.ContainsFunc(f.q.Probe, func(id storeapi.RowID) bool { return f.out.Probed[id] == storeapi.Ref{} })
}
