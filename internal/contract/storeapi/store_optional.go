package storeapi

import (
	"cmp"
	"context"
	"math"

	"github.com/postrider/postrider/relay/driver"
)

// Waker is implemented by a [Store] that can tell of new rows before a poll
// would find them. A wake-up is a hint: losing one loses no event.
type Waker interface {
	// Listen calls ring, which does not block, whenever rows may have come,
	// until ctx is done or the connection is lost. Where no wake-up is to be had
	// (no trigger, a pooler in the way) it returns an error that says why.
	// A relay listens only while it owns lanes and does not tail the log.
	Listen(ctx context.Context, ring func()) error
	// Arm asks for the bell to be rung for inserts in the next moment, as
	// FetchQuery.Arm does, without a fetch.
	Arm(ctx context.Context) error
}

// Floorer is implemented by a [Store] whose fetch walks over removed rows while
// an old snapshot is held open, and over the rows of other relays' lanes.
type Floorer interface {
	// Floors returns an id upTo of which it is proven that every transaction that
	// could have drawn it or a lower one has ended, and for each topic an id below
	// which it has no pending row of the asked lanes, at most one above upTo. Topics
	// without pending rows up to upTo may be missing. A zero upTo says that nothing
	// is proven yet: a transaction is open, and the caller asks again later.
	//
	// A restore or a reset of ids invalidates floors. The caller passes upTo back
	// unchanged, so a store with integer ids can number its proofs in upTo.Hi.
	Floors(ctx context.Context, q FloorQuery) (floors map[string]RowID, upTo RowID, err error)
}

// FloorAdviser is implemented by a [Floorer] that can tell what its reads pass from how busy the machine is.
type FloorAdviser interface {
	// NeedsFloors reports false if a fetch without floors passes too little for floors to pay. It
	// reports true if it cannot tell.
	NeedsFloors(ctx context.Context) (bool, error)
}

// FloorQuery says for whom floors are.
type FloorQuery struct {
	// Lanes are the lanes whose rows count; nil means all of them.
	Lanes *driver.Lanes
	// Floors and High are what the last call returned for the same lanes, if there
	// was one: nothing below them need be looked at again.
	Floors map[string]RowID
	High   RowID
}

// Claimer is implemented by a [Store] that offers competing claims: the
// classical SELECT … FOR UPDATE SKIP LOCKED, publish, mark, commit.
type Claimer interface {
	// Compete claims due rows, oldest first, hands them to publish while it keeps them claimed, and
	// settles what publish returns, in the claim's own transaction. Rows without an outcome are left
	// as they were. What publish reports as delivered is settled also when ctx is done meanwhile.
	Compete(ctx context.Context, q ClaimQuery, publish func(context.Context, []Row) Settlement) (Claimed, error)
}

// ClaimQuery says what a claim may take.
type ClaimQuery struct {
	// Rows is the most that it takes.
	Rows int
	// Bytes ends it after the row with which the payloads reach that size. The rows that it does
	// not load stay unchanged and do not count as claimed. 0 means no bound.
	Bytes int64
	// Without are topics to leave out.
	Without []string
	// WithoutRetries leaves out the rows that are held for a retry. They are the oldest, so they
	// could fill every claim.
	WithoutRetries bool
}

// Room returns the bound of the payloads.
func (q ClaimQuery) Room() int64 { return cmp.Or(q.Bytes, math.MaxInt64) }

// Claimed says what a claim did.
type Claimed struct {
	Rows int
	// Postponed is as in [Settled].
	Postponed int
}

// Resolver is implemented by a [Store] that can have its database make payloads at
// the moment at which events are published: relay.Route.Resolve.
//
// The query is the operator's own. It has one parameter, the ids of rows in no
// particular order, and returns two columns: such an id, and that event's payload.
//
//	outbox      the ids are those of the column id of the outbox
//	adopted     the ids are those of the column that id is mapped to
//	PostgreSQL  $1 is an array of the column's type: bigint[] or uuid[]
//	others      ? is a text, the JSON array of the ids: numbers, or uuids in each
//	            spelling that the column may have
//
// So a store passes on what it was given and knows nothing of the query.
type Resolver interface {
	// Resolve runs the query in a read-only transaction and calls row for each row
	// of its result. NULL is a nil payload, text is passed on in UTF-8, and binary
	// data as it is; payload is valid during the call of row only. The first error of
	// row ends the call and is its error.
	//
	// It returns the identity, as [Store.Open] does, of the server that answered: on
	// another one the ids are other events'.
	//
	// The server itself ends a query that outlives ctx. A query must hold up no other
	// method of the store, however slow it is. Several may run at once.
	Resolve(ctx context.Context, query string, ids []RowID, row func(id RowID, payload []byte) error) (server string, err error)
}

// Prober is implemented by a [Resolver] whose ids can be reused. The relay calls it after
// Resolve, so that no event is sent with the payload of another that has taken its id.
type Prober interface {
	// Probe looks up ids as for [Fetched].Probed. Several calls may run at once.
	Probe(ctx context.Context, ids []RowID) (map[RowID]Ref, error)
}

// # The disk budget
//
// Writers go on through an outage, so the outbox grows. The relay that keeps house
// compares the tables with the budget and says when they have crossed it. That is all:
// to refuse writes or to discard events would break a guarantee.

// Sizer is implemented by a [Store] that knows how much disk its tables take.
type Sizer interface {
	// DiskBytes returns the size of outbox, history and dead letters with their indexes,
	// as the database accounts for it. It reads no rows.
	DiskBytes(ctx context.Context) (int64, error)
}

// MultiSchema is implemented by a [Store] that stands for the outboxes of many
// schemas, one for each tenant.
//
// Each topic that it returns or is given begins with the naming.SchemaPrefix of its
// schema, and its row ids are unique over all of them. So all that goes by topic or
// key (order, closed keys, pauses, counts) keeps the schemas apart without knowing of
// them. Routes and brokers see the topic as it was written.
//
// What [Store] says of one snapshot holds for each schema by itself. A schema that
// fails does not fail the call: it is left out, and named by Troubles. Settle keeps
// the outcomes that such a schema does not take, and no row of it is returned before
// they are written.
type MultiSchema interface {
	// Troubles returns at most one trouble of each schema, sorted by schema. It does
	// not ask the database.
	Troubles() []driver.SchemaTrouble
	// AnyLocked reports whether a schema is left out because another session held a lock
	// in it. A later fetch tries it again. It does not ask the database.
	AnyLocked() bool
	// OwesDeliveries reports whether Settle has kept deliveries that are not written yet, so
	// that the history lacks them. It does not ask the database.
	OwesDeliveries() bool
	// ForgetOwed drops the outcomes that Settle has kept, as a crash would. No Fetch or Settle
	// may run meanwhile. It does not ask the database.
	ForgetOwed()
}
