package mysql

import (
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/rules"
)

// The search for earlier rows relies on no floor. While fetches need floors, it looks up each key
// in outbox_key, and so passes only the deleted rows of those keys.

// queryEarlierReady lists the ready rows of some lanes below an id. They are the front of the queue,
// mostly what is in flight.
//
// Index: outbox_hot. Locks: none.
//
// topic, id, ids to leave out (notInFlight), lanes.
const queryEarlierReady = "\nSELECT o.`key`, o.id FROM {{outbox}} o FORCE INDEX ({{name:outbox_hot}})\n" +
	"WHERE o.topic = ? AND o.state = 0 AND o.held_key = '' AND o.id < ? ? ?"

// queryEarlierHeld finds, for each of some rows, the first held row of its key outside a list. The
// order spells the whole index, as in headOfKey.
//
// Index: the primary key, and one descent of outbox_hot for each row if the topic has held rows. Locks: none.
//
// ids to leave out, ids (hasID), topic.
const queryEarlierHeld = "\nSELECT o.`key`, " + firstHeldOutside + " FROM {{outbox}} o FORCE INDEX (PRIMARY)\n" +
	"WHERE (?) AND EXISTS (SELECT 1 FROM {{outbox}} FORCE INDEX ({{name:outbox_hot}}) WHERE topic = ? AND state = 2)"

const firstHeldOutside = "(SELECT h.id FROM {{outbox}} h FORCE INDEX ({{name:outbox_hot}})\n" +
	"	WHERE h.topic = o.topic AND h.state = 2 AND h.held_key = o.`key` AND h.id + 0 NOT IN (?) ORDER BY h.topic, h.state, h.held_key, h.id LIMIT 1)"

// queryEarlierOfKeys is queryEarlierHeld for both held and ready rows.
//
// Index: the primary key, and one descent each of outbox_hot and outbox_key for each row. Locks: none.
//
// ids to leave out twice, ids (hasID).
const queryEarlierOfKeys = "\nSELECT o.`key`, " + firstHeldOutside + ", (SELECT k.id FROM {{outbox}} k FORCE INDEX ({{name:outbox_key}})\n" +
	"	WHERE k.`key` = o.`key` AND k.topic = o.topic AND k.state = 0 AND k.id + 0 NOT IN (?) ORDER BY k.`key`, k.topic, k.state, k.id LIMIT 1)\n" +
	"FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE ?"

// findEarlier returns the statements that look for the rows which a part leaves in the outbox. They
// go by id, so their result counts only if all rows of the part were locked before.
func (sp *splitter) findEarlier(part relay.Split, byKey bool, into branches.Earlier) []statement {
	keys := branches.KeysOf(part)
	if len(keys.Keys) == 0 {
		return nil
	}
	ids := make([]relay.RowID, len(part.Rows))
	for i, row := range rules.LockOrder(part.Rows, func(r *relay.SplitRow) *relay.Ref { return &r.Ref }) {
		ids[i] = row.ID
	}
	note := func(v row) error {
		for _, id := range v[1:] {
			if id != nil {
				into.Note(text(v[0]), integer(id))
			}
		}
		return nil
	}
	topic, named, last := bytesValue(part.Topic), intList(rules.Integers(ids)), hasID(keys.Last)
	if byKey {
		return []statement{{bind(sp.db.sql.earlierOfKeys, named, named, last), note}}
	}
	var lanes relay.Lanes
	for _, k := range keys.Keys {
		lanes.Add(relay.LaneOf(k.Key, [16]byte{}))
	}
	return []statement{
		{bind(sp.db.sql.earlierReady, topic, keys.Highest.Int(), notInFlight(ids), inLanes(&lanes)), note},
		{bind(sp.db.sql.earlierHeld, named, last, topic), note},
	}
}
