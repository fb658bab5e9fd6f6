package storetest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Patience is how long the suite waits for anything, and what a test should give every
// time-out that it is not about: none may pass because the machine is overloaded.
const Patience = 3 * time.Minute

// Harness is one fresh outbox. Run asks for a new one for each case; cases run in
// parallel.
type Harness struct {
	// Connect opens another Store of this outbox, as another relay would, and closes
	// it after the test. Retention is 24h; its time-outs are [Patience].
	Connect func(t testing.TB) storeapi.Store
	// Begin starts a writer's transaction on a connection of its own.
	Begin func(t testing.TB) Tx
	// Look reads the tables.
	Look func(t testing.TB) Tables
	// Pause writes what an operator paused.
	Pause func(t testing.TB, c storeapi.Control)
	Caps  Caps
}

// Caps say which cases apply.
type Caps struct {
	// Lanes: a fetch can be limited to lanes.
	Lanes bool
	// Writers: several writers' transactions can be open at once.
	Writers bool
	// AnyKey: keys may hold every character. Not in a database with a one-byte
	// encoding.
	AnyKey bool
	// Probes: a fetch answers [storeapi.FetchQuery].Probe.
	Probes bool
	// WithoutKeys: a fetch does not ignore [storeapi.FetchQuery].WithoutKeys.
	WithoutKeys bool
	// Floors: the store is a [storeapi.Floorer] that can prove floors here.
	Floors bool
	// Adopted: the table is a team's own, with fewer columns than ours. Its rows keep
	// their ids, so that a scheduled one is fetched when it falls due and not promoted.
	Adopted bool
	// ShortRetention, if set, opens a Store that keeps delivered rows and dead
	// letters for a second.
	ShortRetention func(t testing.TB) storeapi.Store
	// ShortClaim, if set, opens a Store whose competing claims run out within seconds.
	// It is needed where a claim outlives a panic.
	ShortClaim func(t testing.TB) storeapi.Store
	// NoRetention, if set, opens a Store that keeps no history, and keeps dead letters for ever.
	NoRetention func(t testing.TB) storeapi.Store
	// LockDead, if set, keeps all writers out of the dead letters until unlock is called.
	LockDead func(t testing.TB) (unlock func())
	// LockRow, if set, edits a row in a transaction that stays open until unlock is called.
	LockRow func(t testing.TB, row storeapi.Row) (unlock func())
	// TellsCopies: a settlement tells the copies of one event apart, even if one has taken the id
	// of another. A [storeapi.Splitter] needs this if a failover can undo a split that was fetched.
	TellsCopies bool
	// RefuseCopies, if set, makes the database refuse the copy for the branch b, which is the second,
	// of each event of the type [RefusedType], until the test ends.
	RefuseCopies func(t testing.TB)
	// Resolve is a query for [storeapi.Resolver] that answers with the payload of each
	// row; empty if the store is none.
	Resolve string
}

// Tx is a writer's transaction.
type Tx interface {
	// Insert writes events and returns them as they lie in the outbox. Of a row it
	// takes what a writer may set: EventID (one is made if zero), Topic, Key, Type,
	// Payload, ContentType, Headers, SchemaVersion, SubjectVersion and Available.
	Insert(t testing.TB, rows ...storeapi.Row) []storeapi.Row
	Commit(t testing.TB)
	Rollback(t testing.TB)
}

// Tables is what lies in the tables.
type Tables struct {
	Pending   []Record           // by id
	Delivered []storeapi.Row     // by id
	Dead      []Dead             // by id
	Controls  []storeapi.Control // in any order; needed only for a [storeapi.Splitter]
}

// Record is a row of the outbox.
type Record struct {
	storeapi.Row
	Held  storeapi.Held
	Retry time.Time // retry_at
}

// Dead is a dead letter.
type Dead struct {
	storeapi.Row
	Class, Cause string
}

// record returns the pending row of an event.
func (x Tables) record(r storeapi.Row) (Record, bool) {
	for _, p := range x.Pending {
		if p.EventID == r.EventID {
			return p, true
		}
	}
	return Record{}, false
}

// Run runs the suite.
func Run(t *testing.T, open func(t *testing.T) Harness) {
	for _, theme := range []struct {
		name  string
		cases []testcase
	}{
		{"Open", openCases},
		{"Fetch", fetchCases},
		{"Bounds", boundCases},
		{"Floors", floorCases},
		{"Bytes", byteCases},
		{"Limits", limitCases},
		{"Closed keys", keyCases},
		{"Settle", settleCases},
		{"Locks", lockCases},
		{"Split", splitCases},
		{"Bulk", bulkCases},
		{"SplitOrder", splitOrderCases},
		{"Branches", branchCases},
		{"Scheduled", scheduledCases},
		{"Keep", keepCases},
		{"Retention", retentionCases},
		{"Lease", leaseCases},
		{"Resolve", resolveCases},
		{"Compete", competeCases},
		{"Wake", wakeCases},
		{"Report", reportCases},
		{"Archive", archiveCases},
		{"Together", togetherCases},
	} {
		t.Run(theme.name, func(t *testing.T) {
			for _, c := range theme.cases {
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					h := open(t)
					if h.Caps.Adopted && theme.name == "Scheduled" {
						t.Skip("this table's rows are not promoted")
					}
					c.run(t, &desk{Harness: h, Store: h.Connect(t)})
				})
			}
		})
	}
}

type testcase struct {
	name string
	run  func(t *testing.T, d *desk)
}

// desk is what a case works on: a harness and its first store.
type desk struct {
	Harness
	storeapi.Store
}
