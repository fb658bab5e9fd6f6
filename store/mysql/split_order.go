package mysql

import (
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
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
// alternatives of readyBelow, ids to leave out (notInFlight), lanes.
const queryEarlierReady = "\nSELECT o.topic, o.`key`, o.id FROM {{outbox}} o FORCE INDEX ({{name:outbox_hot}})\n" +
	"WHERE (?) ? ?"

const readyBelow = "o.topic = ? AND o.state = 0 AND o.held_key = '' AND o.id < ?"

// topicsPerSearch bounds the alternatives of one statement, which the server tries for each row.
const topicsPerSearch = 25

// queryEarlierHeld finds, for each of some rows, the first held row of its key outside a list. The
// order spells the whole index, as in headOfKey.
//
// Index: the primary key, and one descent of outbox_hot for each row if a topic has held rows. Locks: none.
//
// ids to leave out, ids (hasID), topics.
const queryEarlierHeld = "\nSELECT o.topic, o.`key`, " + firstHeldOutside + " FROM {{outbox}} o FORCE INDEX (PRIMARY)\n" +
	"WHERE (?) AND EXISTS (SELECT 1 FROM {{outbox}} FORCE INDEX ({{name:outbox_hot}}) WHERE topic IN (?) AND state = 2)"

const firstHeldOutside = "(SELECT h.id FROM {{outbox}} h FORCE INDEX ({{name:outbox_hot}})\n" +
	"	WHERE h.topic = o.topic AND h.state = 2 AND h.held_key = o.`key` AND h.id + 0 NOT IN (?) ORDER BY h.topic, h.state, h.held_key, h.id LIMIT 1)"

// queryEarlierOfKeys is queryEarlierHeld for both held and ready rows.
//
// Index: the primary key, and one descent each of outbox_hot and outbox_key for each row. Locks: none.
//
// ids to leave out twice, ids (hasID).
const queryEarlierOfKeys = "\nSELECT o.topic, o.`key`, " + firstHeldOutside + ", (SELECT k.id FROM {{outbox}} k FORCE INDEX ({{name:outbox_key}})\n" +
	"	WHERE k.`key` = o.`key` AND k.topic = o.topic AND k.state = 0 AND k.id + 0 NOT IN (?) ORDER BY k.`key`, k.topic, k.state, k.id LIMIT 1)\n" +
	"FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE ?"

// findEarlier returns the statements that look for the rows which a part leaves in the outbox. They
// go by id, so their result counts only if all rows of the part were locked before.
func (sp *splitter) findEarlier(part branches.Part, byKey bool, into branches.Earlier) (all []statement) {
	for rows := range branches.ByTopics(part.Rows, topicsPerSearch) {
		all = append(all, sp.findBefore(rows, byKey, into)...)
	}
	return all
}

func (sp *splitter) findBefore(rows []branches.Row, byKey bool, into branches.Earlier) []statement {
	keys := branches.KeysOf(rows)
	if len(keys.Keys) == 0 {
		return nil
	}
	ids := make([]storeapi.RowID, len(rows))
	for i, row := range rules.LockOrder(rows, func(r *branches.Row) *storeapi.Ref { return &r.Ref }) {
		ids[i] = row.ID
	}
	note := func(v row) error {
		for _, id := range v[2:] {
			if id != nil {
				into.Note(storeapi.Key{Topic: text(v[0]), Key: text(v[1])}, integer(id))
			}
		}
		return nil
	}
	named, last := intList(rules.Integers(ids)), hasID(keys.Last)
	if byKey {
		return []statement{{bind(sp.db.sql.earlierOfKeys, named, named, last), note}}
	}
	var lanes driver.Lanes
	highest := map[string]int64{}
	for i, k := range keys.Keys {
		lanes.Add(storeapi.LaneOf(k.Key, [16]byte{}))
		highest[k.Topic] = max(highest[k.Topic], keys.Last[i].Int())
	}
	var topics, fronts []string
	for topic, id := range highest {
		topics, fronts = append(topics, topic), append(fronts, bind(readyBelow, bytesValue(topic), id))
	}
	return []statement{
		{bind(sp.db.sql.earlierReady, rawSQL(strings.Join(fronts, " OR ")), notInFlight(ids), inLanes(&lanes)), note},
		{bind(sp.db.sql.earlierHeld, named, last, bytesList(topics)), note},
	}
}
