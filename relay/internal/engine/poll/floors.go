package poll

import (
	"cmp"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
)

// Floors owns the low watermarks, at which fetches begin.
//
// While an old snapshot is held open the database cannot remove settled rows
// from its indexes, and a fetch walks over all of them. It also walks over the
// backlog of other relays' lanes: 200,000 rows of a relay whose broker is slow took
// every fetch of its peers a second. A floor is an id of a topic below which no
// pending row of this relay's lanes lies, so that the fetch may begin there.
//
// A floor must be proven. An id is drawn before its transaction commits, so "I
// have seen 10, hence I need not look below 10" is wrong: a transaction that
// drew 5 commits late, and the next event of its key, written after that, would
// be fetched first and overtake it. Only the store can tell that every
// transaction which could have drawn a lower id has ended; where it cannot,
// there are no floors and fetches are slow but right.
//
// The store also checks in each fetch that its proof still holds. No cheap check finds a row
// that was inserted with an explicit low id, so floors are regularly computed from scratch.
//
// Floors are asked for only while the database is slow over fetches without them, and say
// nothing of lanes that are gained later.
type Floors struct {
	known   map[string]storeapi.RowID
	high    storeapi.RowID // everything up to it is decided
	inUse   bool
	streak  int           // the weight of the fetches without floors that were slow, one after the other
	fastest time.Duration // of all fetches
	floored time.Duration // the fastest fetch with the last floors
	rows    int           // fetched since floors were last asked for
	busyAsk time.Time     // replaces nextAsk after busyRows
	slow    bool
	nextAsk time.Time
	rescan  time.Time // from when on they are computed from scratch
	proven  time.Time // when they last were
	expire  time.Time
	life    time.Duration // how long they are used
	lanes   int           // counts what was gained
}

const (
	// A fetch is slow if it takes twice as long as the fastest one, and slowRow for each row.
	// That limit stays between quickFetch and slowFetch, because a relay that starts beside an
	// old snapshot never sees a fast fetch.
	quickFetch = time.Millisecond
	slowFetch  = 5 * time.Millisecond
	slowRow    = 50 * time.Microsecond
	// slowStreak slow fetches call for floors. A few may have met a busy moment, and floors cost
	// statements. A fetch that takes more than verySlowFetch counts for a third of the streak.
	slowStreak    = 30
	verySlowFetch = 20 * time.Millisecond
	// floorEvery is how often floors move up. Each fetch passes the rows that were settled
	// since, so after busyRows they move up after busyFloorEvery.
	floorEvery     = 2 * time.Second
	busyFloorEvery = 500 * time.Millisecond
	busyRows       = 100
	// firstLife is how long floors are used before a fetch without them tells
	// whether they are still needed; each time that they are it is twice as long,
	// since that fetch is slow. Floors that the store has not confirmed for
	// firstLife are not used either, since nothing else would look below them.
	firstLife   = 30 * time.Second
	longestLife = 16 * time.Minute
)

// Apply sets a query's floors where there are some.
func (f *Floors) Apply(q *storeapi.FetchQuery, now time.Time) {
	if f.inUse && (now.After(f.expire) || now.Sub(f.proven) > firstLife) {
		f.inUse, f.slow, f.nextAsk = false, false, time.Time{}
	}
	if f.inUse {
		q.Floors, q.High = f.known, f.high
	}
}

// learn notes whether a fetch without floors was slow for what it brought. took is the time
// without the network.
func (f *Floors) learn(q *storeapi.FetchQuery, r *storeapi.Fetched, took time.Duration) {
	f.fastest = min(cmp.Or(f.fastest, took), took)
	rows := len(r.Rows) + len(r.Closed)
	f.rows += rows
	if f.inUse && f.rows >= busyRows && f.busyAsk.Before(f.nextAsk) {
		f.nextAsk = f.busyAsk
	}
	switch {
	case q.Floors != nil:
		f.floored = min(cmp.Or(f.floored, took), took)
	case took-r.Exempt > f.slowAbove()+time.Duration(rows)*slowRow:
		if took > verySlowFetch {
			f.streak += slowStreak / 3
		} else {
			f.streak++
		}
		f.slow = f.slow || f.streak >= slowStreak
	case !f.slow:
		f.life, f.streak = 0, 0
	}
}

// slowAbove is the time above which a fetch without rows is slow. Floors that have not paid for
// their check, as behind a slow network, are not asked for again until they would.
func (f *Floors) slowAbove() time.Duration {
	return max(min(2*f.fastest, slowFetch), quickFetch, min(f.floored, verySlowFetch))
}

// Gained drops the floors: there may be rows of the new lanes below them.
func (f *Floors) Gained() {
	f.known, f.high, f.inUse, f.nextAsk = nil, storeapi.RowID{}, false, time.Time{}
	f.lanes++
}

// Suspend makes fetches do without floors until the store proves new ones.
func (f *Floors) Suspend() { f.inUse = false }

// InUse reports whether fetches have floors.
func (f *Floors) InUse() bool { return f.inUse }

// Needless is told that the fetches were slow for a reason that floors do not remove.
func (f *Floors) Needless() { f.slow, f.streak, f.life = false, 0, 0 }

// NextRequest returns when to ask for new floors. It reports false while fetches are fast without them.
func (f *Floors) NextRequest() (at time.Time, wanted bool) { return f.nextAsk, f.slow }

// Request returns the query for new floors, and the function that takes its result. The relays of
// an outbox share the time for these queries.
func (f *Floors) Request(lanes *driver.Lanes, relays int, now time.Time) (storeapi.FloorQuery, func(lowest map[string]storeapi.RowID, upTo storeapi.RowID)) {
	f.nextAsk, f.busyAsk, f.rows = now.Add(floorEvery), now.Add(floorEvery), 0
	gained := f.lanes
	q := storeapi.FloorQuery{Lanes: lanes}
	if f.inUse && now.Before(f.rescan) {
		q.Floors, q.High = f.known, f.high
	}
	return q, func(lowest map[string]storeapi.RowID, upTo storeapi.RowID) {
		if upTo == (storeapi.RowID{}) || f.lanes != gained {
			return
		}
		f.proven = time.Now()
		rest := cadence.ScanRest * time.Duration(relays) * f.proven.Sub(now)
		f.busyAsk = now.Add(max(busyFloorEvery, rest))
		if q.Floors == nil {
			f.rescan = now.Add(max(floorEvery, rest))
		}
		if !f.inUse {
			f.life = min(max(2*f.life, firstLife), longestLife)
			f.expire, f.floored = f.proven.Add(f.life), 0
		}
		f.known, f.high, f.inUse = lowest, upTo, true
	}
}
