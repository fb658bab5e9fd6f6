package mysql

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// proofRows bounds the rows that the horizon passes in one step.
	proofRows = 20000
	// floorTopics is the number of topics with rows from which on there are no floors.
	floorTopics = 1000
)

// floorer proves floors and checks them. The package comment has the proof.
type floorer struct {
	db      *client
	inserts insertWatch
	checks  checkCost
	proof   horizon.Proof
	// drawn is the counter at the last proof. The next one goes no further, so that the horizon
	// stays below the rows in flight, and most topics need no floor of their own.
	drawn atomic.Int64
	// first is the first observation of the current table. Nothing is proven until the counter has
	// moved since, because a restore creates the table with its counter and loads the rows later.
	first atomic.Pointer[horizon.Observation]
	// askedAt is the time of the last call of Floors.
	askedAt atomic.Pointer[time.Time]
	// inUse are the floors of the last fetch.
	inUse atomic.Pointer[horizon.Floors]
	// ofAllLanes are the last floors that were computed from scratch and leave out no lane.
	ofAllLanes atomic.Pointer[datedFloors]
}

type datedFloors struct {
	horizon.Floors
	at time.Time
}

// Floors implements storeapi.Floorer.
func (s *Store) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	if open := s.db.opened.Load(); open != nil && open.severalPrimaries() {
		return nil, storeapi.RowID{}, nil // a node does not see the open transactions of the others
	}
	s.floorer.askedAt.Store(new(time.Now()))
	var out horizon.Floors
	err := s.db.bounded(ctx, work, func(ctx context.Context, c *conn) error {
		last := s.floorer.proof.Current()
		next, err := s.floorer.prove(ctx, c, last)
		if err == nil && next.ID > 0 {
			out, err = s.floorer.raise(ctx, c, q, last, next)
		}
		return err
	})
	if err == nil && out.Topics != nil {
		return out.Topics, out.High, nil
	}
	// The caller keeps its old floors, below which nothing else would look.
	s.floorer.proof.Revoke()
	if lacksIndex(err) {
		err = nil
	}
	return nil, storeapi.RowID{}, wrap("floors", err)
}

// prove returns a higher horizon, which is valid if last still holds, or else last.
func (fl *floorer) prove(ctx context.Context, c *conn, last horizon.Horizon) (horizon.Horizon, error) {
	var now horizon.Observation
	counter := fl.counter(&now)
	if err := c.query(ctx, fl.db.sql.needKeyIndex+";"+counter.text, counter.read); err != nil {
		return last, err
	}
	before := fl.drawn.Swap(now.Drawn)
	if first := fl.first.Load(); first == nil || first.Table != now.Table || now.Drawn < before || now.Drawn == first.Drawn {
		fl.first.Store(new(now))
		return last, nil
	}
	if now.Drawn = before; now.Drawn <= last.ID {
		return last, nil
	}
	none, err := fl.inserts.seesNone(ctx, c)
	if err != nil || !none {
		return last, err
	}
	if now.Drawn, err = fl.committedUpTo(ctx, c, last.ID, now.Drawn); err != nil {
		return last, err
	}
	next, _ := fl.proof.Advance(now, nil)
	return next, nil
}

// committedUpTo returns an id from low to high, up to which no row above low is uncommitted.
func (fl *floorer) committedUpTo(ctx context.Context, c *conn, low, high int64) (int64, error) {
	var committed []int64
	list, read := bind(fl.db.sql.ids, low, high, proofRows)+commit, 0
	err := c.query(ctx, beginRead+list+";"+beginDirty+list,
		readAll(&committed, integer),
		func(v row) error {
			id := integer(v[0])
			if _, ok := slices.BinarySearch(committed, id); !ok {
				high = min(high, id-1)
			}
			if read++; read == proofRows {
				high = min(high, id)
			}
			return nil
		})
	return high, err
}

// raise computes the floors at the next horizon, and accepts it. It returns the zero value if a
// horizon does not hold.
func (fl *floorer) raise(ctx context.Context, c *conn, q storeapi.FloorQuery, last, next horizon.Horizon) (horizon.Floors, error) {
	var atLast, atNext horizon.Observation
	if err := c.queryAll(ctx, beginChecked, []statement{fl.edge(last, &atLast), fl.edge(next, &atNext), fl.counter(&atNext)}); err != nil {
		return horizon.Floors{}, err
	}
	atLast.Table, atLast.Drawn = atNext.Table, atNext.Drawn
	if last.ID > 0 && !fl.proof.Check(last, atLast) || !fl.proof.Accept(next, atNext) {
		return horizon.Floors{}, c.query(ctx, "COMMIT")
	}
	old, lanes := horizon.FloorsOf(storeapi.FetchQuery{Floors: q.Floors, High: q.High}), inLanes(q.Lanes)
	if !last.Vouches(old) {
		return fl.fromScratch(ctx, c, next, lanes)
	}
	return fl.byTopic(ctx, c, old.Behind(nil), old, next, lanes)
}

// fromScratch computes floors without relying on earlier ones, and ends the snapshot. Unless there
// is a backlog, it passes the deleted rows only once.
func (fl *floorer) fromScratch(ctx context.Context, c *conn, next horizon.Horizon, lanes rawSQL) (horizon.Floors, error) {
	own, all, read := emptyFloors(next), emptyFloors(next), 0
	err := c.query(ctx, bind(fl.db.sql.readyUpTo, lanes, next.ID, fewReady), func(v row) error {
		read++
		if lower(all, v); integer(v[2]) != 0 {
			lower(own, v)
		}
		return nil
	})
	if err != nil {
		return horizon.Floors{}, err
	}
	if read < fewReady {
		fl.ofAllLanes.Store(&datedFloors{all, time.Now()})
		return own, c.query(ctx, "COMMIT")
	}
	fl.ofAllLanes.Store(nil)
	var topics []string
	if err := c.query(ctx, bind(fl.db.sql.topics, floorTopics), readAll(&topics, text)); err != nil {
		return horizon.Floors{}, err
	}
	if own, err = fl.byTopic(ctx, c, topics, nil, next, lanes); err == nil && own.Topics != nil && lanes == "" {
		fl.ofAllLanes.Store(&datedFloors{own, time.Now()})
	}
	return own, err
}

// byTopic computes the floors of some topics and of those that are new since the old floors, which
// may be nil. It ends the snapshot, and returns the zero value if there are too many topics.
func (fl *floorer) byTopic(ctx context.Context, c *conn, topics []string, old *horizon.Floors, next horizon.Horizon, lanes rawSQL) (horizon.Floors, error) {
	if len(topics) >= floorTopics {
		return horizon.Floors{}, c.query(ctx, "COMMIT")
	}
	floors := emptyFloors(next)
	note := func(v row) error { lower(floors, v); return nil }
	var firsts []statement
	if old != nil {
		firsts = append(firsts, statement{bind(fl.db.sql.newTopics, old.High.Int(), next.ID, lanes), note})
	}
	for _, topic := range topics {
		firsts = append(firsts, statement{bind(fl.db.sql.firstReady, bytesValue(topic), aboveFloor(old, topic), next.ID, lanes), note})
	}
	return floors, c.queryAll(ctx, "", append(firsts, statement{text: "COMMIT"}))
}

func emptyFloors(h horizon.Horizon) horizon.Floors {
	return horizon.Floors{Topics: map[string]storeapi.RowID{}, High: h.High()}
}

// lower makes the floors admit a row that begins with its topic and id.
func lower(floors horizon.Floors, v row) {
	topic := text(v[0])
	floors.Topics[topic] = storeapi.IntID(min(floors.Of(topic), integer(v[1])))
}

// counter reads the table's identity and the last id that was drawn.
func (fl *floorer) counter(into *horizon.Observation) statement {
	open, names := fl.db.opened.Load(), fl.db.cfg.Names
	if open == nil {
		return statement{"SELECT 1", func(row) error { return errNotOpen }}
	}
	return statement{bind(queryCounter, rawSQL(identityOf(open.server)), textValue(names.Schema), textValue(names.Table)), func(v row) error {
		into.Table, into.Drawn = text(v[0]), integer(v[1])
		return nil
	}}
}

// edge reads the events just below a horizon.
func (fl *floorer) edge(h horizon.Horizon, into *horizon.Observation) statement {
	into.Edge = map[outbox.ID]bool{}
	return statement{bind(fl.db.sql.edge, h.ID-horizon.EdgeIDs, h.ID), func(v row) error {
		event, _ := outbox.ParseID(text(v[0])) // a malformed id counts as the zero id
		into.Edge[event] = true
		return nil
	}}
}
