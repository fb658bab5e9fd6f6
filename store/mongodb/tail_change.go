package mongodb

import (
	"math"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// change is an entry of the tail's stream. It points into its batch.
type change struct {
	at   bson.Timestamp // of its commit
	kind string         // empty for a change of the pauses
	raw  bson.Raw
}

func decodeChange(doc bson.Raw, outbox string) change {
	c := change{raw: doc}
	c.at.T, c.at.I, _ = doc.Lookup("clusterTime").TimestampOK()
	if collection, _ := doc.Lookup("ns", "coll").StringValueOK(); collection == outbox {
		c.kind, _ = doc.Lookup("operationType").StringValueOK()
	}
	return c
}

// inserted returns the row of an ordinary insert, or how long after its commit a scheduled event
// falls due. ok is false for a change that needs a fetch.
func (c change) inserted() (row storeapi.Row, due time.Duration, ok bool) {
	doc, isDocument := c.raw.Lookup("fullDocument").DocumentOK()
	if c.kind != "insert" || !isDocument {
		return row, 0, false
	}
	e := mongobase.Decode(doc)
	if e.Verify(); e.Flaw != "" || e.Held != "" || e.Parked { // a document that is too large has a flaw too
		return row, 0, false
	}
	if e.Available.IsZero() {
		return e.Row, 0, true
	}
	committed, ok := c.raw.Lookup("wallTime").TimeOK()
	if e.Unpromoted(committed) {
		// An event that will get no new seq must precede later rows as soon as it is due.
		return row, max(e.Available.Sub(committed), 1), ok && e.Unpromoted(e.Available)
	}
	return e.Row, 0, ok
}

// readies reports whether the change can have made an event ready, and returns that event's id.
// The id is zero if the change does not tell. [watchFloors] has the same rule as a filter.
func (c change) readies() (id storeapi.RowID, ok bool) {
	if c.kind == "update" {
		return c.updateReadies()
	}
	doc, _ := c.raw.Lookup("fullDocument").DocumentOK()
	if held := doc.Lookup("held"); c.kind == "" || c.kind == "delete" || !held.IsZero() && held.Type != bson.TypeNull {
		return id, false
	}
	return idOf(doc), true
}

func (c change) updateReadies() (id storeapi.RowID, ok bool) {
	updated, _ := c.raw.Lookup("updateDescription", "updatedFields").DocumentOK()
	list, _ := c.raw.Lookup("updateDescription", "removedFields").ArrayOK()
	removed, _ := list.Values()
	ok = slices.ContainsFunc(mongobase.PlacingFields(), func(name string) bool {
		value := updated.Lookup(name)
		sidelines := (name == "held" || name == "scheduled") && value.Type != bson.TypeNull
		return !value.IsZero() && !sidelines || slices.ContainsFunc(removed, func(v bson.RawValue) bool {
			field, _ := v.StringValueOK()
			return field == name
		})
	})
	return idOf(updated), ok
}

// idOf is [mongobase.Decode] for the id alone.
func idOf(doc bson.Raw) storeapi.RowID {
	t, i, _ := doc.Lookup("seq").TimestampOK()
	if t == 0 || i > math.MaxInt32 {
		return storeapi.RowID{}
	}
	return mongobase.IDOf(bson.Timestamp{T: t, I: i})
}
