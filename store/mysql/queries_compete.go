package mysql

// Competing claims. Each kind of row has a statement with the index that has both its
// condition and its order: InnoDB locks what it reads, so a sort would lock every
// candidate and leave nothing to the next claimer, and a claim never has more
// than its limit.
//
// Locks: the claimed rows, until the claim's transaction ends. Those that others hold
// are passed over.

// queryClaimRetries claims rows whose retry is due, or lies further ahead than any backoff.
// Index: two ranges of outbox_retry.
//
// longest backoff, topics to leave out, limit.
const queryClaimRetries = `
SELECT /columns/ FROM {{outbox}} o FORCE INDEX ({{name:outbox_retry}})
WHERE o.state = 2 AND (o.due_at <= UTC_TIMESTAMP(6) OR o.due_at > UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
	AND o.held <> 'blocked' AND o.topic NOT IN (?)
ORDER BY o.due_at LIMIT ? FOR UPDATE SKIP LOCKED`

// queryClaimScheduled claims scheduled rows that fell due. Index: outbox_retry.
//
// topics to leave out, limit.
const queryClaimScheduled = `
SELECT /columns/ FROM {{outbox}} o FORCE INDEX ({{name:outbox_retry}})
WHERE o.state = 1 AND o.due_at <= UTC_TIMESTAMP(6) AND o.topic NOT IN (?)
ORDER BY o.due_at, o.id LIMIT ? FOR UPDATE SKIP LOCKED`

// queryClaim claims the lowest rows of a topic. Index: outbox_hot.
//
// topic, limit.
const queryClaim = `
SELECT /columns/ FROM {{outbox}} o FORCE INDEX ({{name:outbox_hot}})
WHERE o.topic = ? AND o.state = 0 AND o.held_key = '' ORDER BY o.id LIMIT ? FOR UPDATE SKIP LOCKED`
