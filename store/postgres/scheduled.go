package postgres

import (
	"maps"
	"math"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
)

// scheduleFloor is the floor of outbox_scheduled: no scheduled row with an id up to high is due
// before at. It lets reads skip the entries of promoted rows that an old snapshot keeps.
//
// It is the earliest time of all scheduled rows, in a snapshot taken after high was proven. No
// row up to high can commit later, and neither the relay nor an operator's command schedules a row
// without giving it a new id. A row above high can have any time, so each read looks at those rows
// in its own snapshot (scheduleStart). The proof uses no clock, and holds for all lanes.
//
// As with other floors, only a computation from scratch finds a manual UPDATE or an explicit low id.
type scheduleFloor struct {
	at   int64 // a binary timestamptz; infinity if nothing was scheduled
	high storeapi.RowID
}

// under returns a time before which no scheduled row up to the horizon of f is due. The receiver
// and f may be nil.
func (s *scheduleFloor) under(f *horizon.Floors) param {
	at := int64(math.MinInt64) // -infinity
	if s != nil && f != nil && f.High.Hi == s.high.Hi && f.High.Int() > 0 && f.High.Int() <= s.high.Int() {
		at = s.at
	}
	return param{pgtype.TimestamptzOID, int8Param(at).value}
}

// scheduledRows are the rows of the index outbox_scheduled.
const scheduledRows = `o.held IS NULL AND o.available_at > o.queued_at`

// scheduleStart returns SQL for a time before which no scheduled row is due. floor is SQL for the
// result of [scheduleFloor.under], and the statement must have freshAbove for the same horizon.
func scheduleStart(floor string) string {
	return `(SELECT CASE WHEN count(*) < ` + freshRows + ` THEN least(` + floor + `::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)`
}

// queryScheduleFloor finds the earliest time of the scheduled rows, beginning at the last one.
//
// Index: outbox_pkey above $1, outbox_scheduled. Locks: ACCESS SHARE.
//
// $1 the last horizon or 0, $2 its floor.
var queryScheduleFloor = `
WITH ` + freshAbove("$1") + `
SELECT coalesce((
	SELECT o.available_at FROM {{outbox}} o WHERE ` + scheduledRows + ` AND o.available_at >= ` + scheduleStart("$2") + `
	ORDER BY o.available_at LIMIT 1
), 'infinity')`

// raiseSchedule reads the time of the next scheduleFloor. old has the horizon of the last floors.
func (fe *fetcher) raiseSchedule(old *horizon.Floors, into *scheduleFloor) statement {
	return statement{
		sql: fe.db.sql.scheduleFloor, params: []param{int8Param(old.High.Int()), fe.schedule.Load().under(old)},
		row: readOne(&into.at, int8Value),
	}
}

// queryPromoteAbove is queryPromote with a floor. A promotion in the wrong order could not be taken
// back, so the statement checks the horizon itself, and ignores the floor if the check fails.
//
// Index and locks as queryPromote and queryObservation.
//
// $1 limit, $2 the horizon of the floors, $3 the floor, $4 and $5 the bounds of the current
// horizon's edge, $6 its table, $7 the events of its edge.
func queryPromoteAbove(table, added string) string {
	return `
WITH ` + freshAbove("$2") + `,
checked AS MATERIALIZED (
	SELECT FROM (` + queryObservation(table, "$4", "$5") + `) seen(identity, drawn)
	WHERE identity = $6::text AND drawn >= $5
		AND (SELECT count(*) FILTER (WHERE o.event_id <> ALL ($7::uuid[])) FROM {{outbox}} o WHERE o.id > $4 AND o.id <= $5) = 0
), ` + promoteDue + ` AND o.available_at >= ` + scheduleStart(`coalesce((SELECT $3::timestamptz FROM checked), '-infinity')`) + promoteMove(added)
}

// promotion returns the statement that promotes up to limit rows, with a floor if fetches use
// floors. added is the result of queryAdded.
func (fe *fetcher) promotion(limit int32, added string) statement {
	floors, proven := fe.inUse.Load(), fe.proof.Current()
	if !proven.Vouches(floors) {
		return statement{sql: fe.db.cfg.expand(queryPromote(added)), params: []param{int4Param(limit)}}
	}
	expected := proven.Expected()
	edge := slices.Collect(maps.Keys(expected.Edge))
	sql := fe.db.cfg.expand(queryPromoteAbove(fe.db.cfg.literalName("{{outbox}}"), added))
	return statement{sql: sql, params: []param{
		int4Param(limit), int8Param(floors.High.Int()), fe.schedule.Load().under(floors),
		int8Param(proven.ID - horizon.EdgeIDs), int8Param(proven.ID), textParam(expected.Table),
		uuidArray(len(edge), func(i int) [16]byte { return edge[i] }),
	}}
}
