package mysql

// Leases. What must be seen after a lock was waited for stands in a statement of
// its own behind the one that waits: at READ COMMITTED each statement sees what was
// committed when it began.
//
// Order of locks: lease rows by instance, then lane rows by lane. Two relays that
// take each other for dead would wait for each other otherwise.

// nowMillis is the server's clock in Unix milliseconds.
const nowMillis = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000`

// leaseColumns are what leaseRow reads of the lease row r.
const leaseColumns = `r.instance, r.epoch, r.beat, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', r.started_at) DIV 1000, ` + nowMillis + `,
	r.host, r.version, r.claim, r.protocol, r.report`

// queryLockRelays locks lease rows, in order, and reads them.
// Index: the lease's key. Locks: the rows.
//
// instances.
const queryLockRelays = `
SELECT r.instance, r.epoch, r.beat FROM {{relay}} r FORCE INDEX (PRIMARY) WHERE r.instance IN (?) ORDER BY r.instance FOR UPDATE`

// queryLockMutex serialises what must look at all relays at once. Locks: lane 0.
const queryLockMutex = `
SELECT lane FROM {{lane}} WHERE lane = 0 FOR UPDATE`

// queryRivals are the other relays that use another claim mode or protocol, behind the server's
// clock. Index: none, the table has one row per relay.
//
// instance, claim mode, protocol.
const queryRivals = `
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));
SELECT ` + leaseColumns + ` FROM {{relay}} r WHERE instance <> ? AND (claim <> ? OR protocol <> ?)`

// queryJoin writes a new lease row in place of one of the same name.
//
// instance, epoch, host, version, claim mode, protocol.
const queryJoin = `
REPLACE INTO {{relay}} (instance, epoch, beat, host, version, claim, protocol) VALUES (?, ?, 0, ?, ?, ?, ?)`

// queryRenew raises the beat, as package heartbeat describes, and stores the report.
// Index: the lease's key. Locks: one lease row.
//
// 1 if the relay attends or else 0, report, instance, epoch.
const queryRenew = `
UPDATE {{relay}} SET beat = GREATEST(beat DIV 2 + 1, ` + nowMillis + `) * 2 + ?, report = ? WHERE instance = ? AND epoch = ?;
SELECT ROW_COUNT()`

// queryMembers lists the relays with their lanes, one a row, the caller first.
// Index: none, 256 lanes and one row per relay.
//
// instance.
const queryMembers = `
SELECT ` + leaseColumns + `, l.lane
FROM {{relay}} r LEFT JOIN {{lane}} l ON l.owner = r.instance
ORDER BY r.instance <> ?, r.instance`

// queryFenced checks the caller's lease and keeps it from ending until the commit. A
// renewal waits for that too, so what follows is short.
// Index: the lease's key. Locks: one lease row, shared.
//
// instance, epoch.
const queryFenced = `
SELECT 1 FROM {{relay}} WHERE instance = ? AND epoch = ? LOCK IN SHARE MODE`

// queryEndLease removes a lease row that the caller holds a lock on, or that is as it
// was seen. Locks: one lease row.
//
// instance, epoch, further condition.
const queryEndLease = `
DELETE FROM {{relay}} WHERE instance = ? AND epoch = ? ?`

// queryFreeLanes frees the lanes of a relay, if it has no lease row any more or the
// condition says TRUE. Locks: its lane rows; of the others, which it reads as well,
// it keeps none.
//
// instance, condition, instance.
const queryFreeLanes = `
UPDATE {{lane}} SET owner = NULL, epoch = epoch + 1 WHERE owner = ?
	AND (? OR NOT EXISTS (SELECT 1 FROM {{relay}} r WHERE r.instance = ?))`

// queryFreeOf finds and locks those of the lanes that nobody owns.
// Index: the lane's key. Locks: the lane rows.
//
// lanes.
const queryFreeOf = `
SELECT lane FROM {{lane}} FORCE INDEX (PRIMARY) WHERE lane IN (?) AND owner IS NULL ORDER BY lane FOR UPDATE`

// queryTake gives lanes that are locked to the caller.
//
// instance, lanes.
const queryTake = `
UPDATE {{lane}} SET owner = ?, epoch = epoch + 1 WHERE lane IN (?)`

// queryRelease gives lanes back. Behind queryFenced in one transaction.
// Index: the lane's key. Locks: the lane rows.
//
// lanes, instance.
const queryRelease = `
UPDATE {{lane}} SET owner = NULL, epoch = epoch + 1 WHERE lane IN (?) AND owner = ?`

// The named lock by which a relay attends. None of these statements waits or touches a table.
// queryLock does not take the lock twice, because it would then have to be released twice.
//
// The lock's name, for each question mark.
const (
	queryLock       = `SELECT IF(IS_USED_LOCK(?) IS NULL, GET_LOCK(?, 0) = 1, IS_USED_LOCK(?) = CONNECTION_ID())`
	queryUnlock     = `SELECT RELEASE_LOCK(?)`
	queryLockIsFree = `SELECT IS_USED_LOCK(?) IS NULL`
)

// queryGalera returns no row on a server that was built without Galera.
const queryGalera = `SHOW GLOBAL VARIABLES LIKE 'wsrep_on'`

// queryBeats lists the lease rows for housekeeping.
const queryBeats = `
SELECT ` + leaseColumns + ` FROM {{relay}} r`
