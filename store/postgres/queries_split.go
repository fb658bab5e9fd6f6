package postgres

import "github.com/postrider/postrider/relay"

// isRecord is true of the control that records the branches of the topic $1.
const isRecord = `kind = '` + relay.ControlBranches + `' AND name = $1::text`

// isGuard is true of a pause that only earlier releases obey.
const isGuard = `kind = 'topic' AND by = '` + relay.GuardAuthor + `'`

// queryShareRecord reads a topic's record, and keeps it from changing until the commit.
//
// Index: primary key. Locks: FOR SHARE on the record.
const queryShareRecord = `SELECT reason FROM {{control}} WHERE ` + isRecord + ` FOR SHARE`

// queryOwnRecord is queryShareRecord for a change. Where there is no record to lock, it inserts
// one without branches, which the transaction must fill in or take back.
//
// Index: primary key. Locks: the record.
const queryOwnRecord = `
INSERT INTO {{control}} AS c (kind, name, by) VALUES ('` + relay.ControlBranches + `', $1::text, '` + relay.GuardAuthor + `')
ON CONFLICT (kind, name) DO UPDATE SET reason = c.reason RETURNING reason`

// querySetRecord and queryDropRecord change the record that queryOwnRecord has locked.
//
// Index: primary key. $1 the topic, $2 the reason.
const (
	querySetRecord  = `UPDATE {{control}} SET reason = $2::text, since = clock_timestamp() WHERE ` + isRecord
	queryDropRecord = `DELETE FROM {{control}} WHERE kind = ANY ('{` + relay.ControlBranches + `,topic}') AND name = $1::text AND by = '` + relay.GuardAuthor + `'`
)

// queryTopicsFrom lists the topics that begin with $1 and have ready or held rows. It visits every
// topic, because those of one prefix are not adjacent in most collations.
//
// Index: loose scans of outbox_hot and outbox_held. Locks: ACCESS SHARE.
const queryTopicsFrom = `
WITH RECURSIVE ` + topicHeads + `,
` + heldTopics + `
SELECT topic FROM (SELECT topic FROM heads UNION ALL SELECT topic FROM closed) t WHERE starts_with(topic COLLATE "C", $1::text)`

// earlierRows finds the keys of a split that have a ready or held row which it does not name, before
// their last named row. Keys meet their last ids in a jsonb, which is searched by halves.
// It is built only if a row is held, or one of those keys has a row that is not named.
//
// Index: outbox_pkey as querySplit; outbox_hot from the topic's floor, bounded as in queryRanges;
// one descent of outbox_held for each key, unless nothing is held.
//
// $13 the floor, $14 and $15 the id and askFirst of the heldFloor.
var earlierRows = `
named AS MATERIALIZED (SELECT o.id, o.key FROM {{outbox}} o, ` + inRuns + ` AND o.topic = $7::text AND o.key <> ''),
last AS MATERIALIZED (SELECT jsonb_object_agg(key, id ORDER BY id) AS of_key FROM named),
earlier AS MATERIALIZED (
	SELECT key, min(id) AS id FROM (
		(SELECT o.key, o.id FROM {{outbox}} o
		WHERE o.topic = ANY (ARRAY[$7::text]) AND o.id >= $13::bigint AND o.id < (SELECT max(id) FROM named) AND /hot/
		ORDER BY o.topic, o.id OFFSET 0)
		UNION ALL
		SELECT k.key, h.id FROM (SELECT $7::text AS topic, jsonb_object_keys(of_key) AS key FROM last) k CROSS JOIN LATERAL (
			SELECT id FROM (SELECT h.id ` + heldRowsOf("k", "$14") + ` OFFSET 0) h WHERE id NOT IN (SELECT id FROM named) LIMIT 1
		) h WHERE NOT ($15::bool AND ` + nothingHeld + `)
	) o WHERE CASE WHEN id NOT IN (SELECT id FROM named) AND key IN (SELECT key FROM named)
		THEN id < ((SELECT of_key FROM last) ->> key)::bigint END
	GROUP BY key
)`

// querySplit replaces rows by their copies, and says whether all copies were inserted. If there are
// earlierRows, it changes nothing and lists them. One snapshot serves both, so the copies of an
// earlier row that it no longer sees have their ids already.
//
// The delete locks the rows by ascending id, and waits for a rival. The sort needs all of them
// before the first copy draws its id. So a rival's copies of earlier rows have lower ids, and are
// visible first. The copies of a row are found by subscripts, because the settings would make any
// join quadratic.
//
// Index: outbox_pkey, one look-up per run (settleSettings). Locks: the removed rows.
//
// $1 to $6 as inRuns, $7 the topic, $8 the topics of the copies. The rest have the subscripts of
// $4: $9 the row's place in the order, $10 and $11 the bounds of its slice of $12, which has
// subscripts of $8.
var querySplit = `
WITH ` + earlierRows + `,
gone AS (
	DELETE FROM {{outbox}} o USING ` + inRuns + ` AND o.topic = $7::text AND NOT EXISTS (SELECT FROM earlier)
	RETURNING ` + runSubscript + `::int AS postrider_at, o.*
),
made AS (
	INSERT INTO {{outbox}} (event_id, generation, topic, key, type, schema_version, subject_version,
		payload, content_type, headers, created_at, queued_at, available_at /*added*/)
	OVERRIDING SYSTEM VALUE
	SELECT event_id, generation, ($8::text[])[postrider_branch], key, type, schema_version, subject_version,
		payload, content_type, headers, created_at, greatest(queued_at, available_at), available_at /*added*/
	FROM (
		SELECT *, unnest(($12::int[])[($10::int[])[postrider_at]:($11::int[])[postrider_at]]) AS postrider_branch FROM gone
	) copies ORDER BY postrider_branch, ($9::int[])[postrider_at]
	RETURNING 1
)
SELECT count(*), (SELECT count(*) FROM made) = coalesce(sum(($11::int[])[postrider_at] - ($10::int[])[postrider_at] + 1), 0), NULL::text FROM gone
UNION ALL
SELECT id, NULL, key FROM earlier`
