package postgres

import (
	"math"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
)

// heldFloor has the floors of outbox_held and outbox_retry, for all lanes. They let reads skip the
// entries of retried rows that an old snapshot keeps. Both are computed after a horizon was proven.
//
// No held row can have an id below id. A row keeps its id when it is held, and only a ready row can
// become held, as long as no relay has competing claims. So id is the lowest of the ready rows, of
// the held rows in a snapshot that is no older, and of the ids above the horizon.
//
// No held row can have a retry_at before retry. Whoever sets that column holds a writer's lock, and
// writes the clock's time or a later one. So retry is the earlier of the first retry_at and a time
// whose writers have all ended. If the clock is set back, a retry can wait for the next
// computation, during which its key stays closed.
type heldFloor struct {
	epoch uint64
	id    int64
	retry int64 // a binary timestamptz
	// askFirst makes a fetch ask whether anything is held, before it looks up its keys. That passes
	// all deleted rows once. It pays only if nothing is held, and id would not spare each look-up
	// the deleted rows of its key.
	askFirst bool
}

const (
	// floorKeys is the number of closed keys from which on the held rows have no lowest id. A
	// look-up then passes the deleted rows of its own key.
	floorKeys = 2000
	// When an old snapshot keeps the deleted rows of a retried key, a fetch passes those above the
	// floor once for each new row of that key. fewRetried is how many of them are tolerated. There may
	// be more if the floor lags the horizon by more ids, or if fetcher.heldRead is higher. A fetch then
	// sets askFirst.
	fewRetried = 256
)

// under returns the floors that hold together with f. The receiver and f may be nil.
func (h *heldFloor) under(f *horizon.Floors) heldFloor {
	if h == nil || f == nil || f.High.Hi != h.epoch {
		return heldFloor{id: math.MinInt64, retry: math.MinInt64, askFirst: true}
	}
	return *h
}

// params returns the id and the time.
func (h heldFloor) params() []param {
	return []param{int8Param(h.id), {pgtype.TimestamptzOID, int8Param(h.retry).value}}
}

// heldRowsOf returns SQL that follows a select list. It scans, as h and by ascending id, the held
// rows of the topic and key of another alias. floor is SQL for an id below which none is held.
//
// The key is bounded from both sides, so that only outbox_held has this order (see hotRows).
func heldRowsOf(alias, floor string) string {
	return `FROM {{outbox}} h WHERE h.held IS NOT NULL AND h.topic = ` + alias + `.topic
		AND (h.key, h.id) >= (` + alias + `.key, ` + floor + `::bigint) AND h.key <= ` + alias + `.key ORDER BY h.key, h.id`
}

// queryHeldFloor finds the lowest id of the held rows, the number of closed keys up to floorKeys,
// and the floor of the retries.
//
// Index: outbox_held, one descent for each closed key; outbox_retry. It passes the deleted rows of
// both once. Locks: ACCESS SHARE.
//
// $1 a time whose writers have all ended.
var queryHeldFloor = `
WITH RECURSIVE heads(topic, key, id) AS (
	(SELECT topic, key, id FROM {{outbox}} WHERE held IS NOT NULL ORDER BY topic, key, id LIMIT 1)
	UNION ALL
	SELECT head.* FROM heads n CROSS JOIN LATERAL (
		SELECT o.topic, o.key, o.id FROM {{outbox}} o WHERE (o.topic, o.key) > (n.topic, n.key) AND o.held IS NOT NULL
		ORDER BY o.topic, o.key, o.id LIMIT 1
	) head
)
SELECT min(id), count(*), least($1::timestamptz, (
	SELECT o.retry_at FROM {{outbox}} o WHERE o.held IS NOT NULL AND o.retry_at IS NOT NULL ORDER BY o.retry_at LIMIT 1
)) FROM (SELECT id FROM heads LIMIT ` + strconv.Itoa(floorKeys) + `) some_keys`

// findHeldFloor computes the floors at a horizon, which is recent unless an open writer holds it
// back. An earlier statement must have filled ready with the floors of all lanes.
func (q *queries) findHeldFloor(h horizon.Horizon, recent bool, ready map[string]storeapi.RowID, into *heldFloor) statement {
	return statement{sql: q.heldFloor, params: []param{{pgtype.TimestamptzOID, int8Param(h.Clock).value}}, row: func(v [][]byte) error {
		*into = heldFloor{epoch: h.Epoch, id: h.ID + 1, retry: int8Value(v[2])}
		for _, floor := range ready {
			into.id = min(into.id, floor.Int())
		}
		switch keys := int8Value(v[1]); keys {
		case 0:
			into.askFirst = !recent || into.id < h.ID-fewRetried
		case floorKeys:
			into.id = math.MinInt64
		default:
			into.id = min(into.id, int8Value(v[0]))
		}
		return nil
	}}
}
