package buffer

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Changes owns the record of what has happened since a read was sent.
//
// Reads, batches and settles overlap, so a reply describes a moment that has passed. A row
// that was in the buffer when the query was sent is never in the reply, because the query
// skips it. Two other things can go wrong, and the read's view records both:
//
//   - A key was held, released or dropped from the buffer. The reply may bring later rows
//     of the key as if they were next. The reader drops them, and a later read brings them.
//   - A lane was given up or lost. The reader drops the lane's rows, even if the lane has
//     come back, because another relay may have sent them in between.
//
// changes also counts the gaps of the log stream (stream.go).
type Changes struct {
	Poller *poll.Poller
	// Touched is called for a key that was held, released or dropped from the buffer.
	Touched func(driver.Key)

	View   *View // of the read in flight
	Count  int   // of everything that may bring new rows into sight
	gaps   int
	InStep bool // every row that a fetch could bring is still ahead in the stream
}

// View is what has changed since one read was sent.
type View struct {
	Query       driver.FetchQuery
	Excluded    Exclusion
	Look        *Look // nil unless the read is one (lookahead.go)
	Sent        time.Time
	Count, gaps int // as they were then
	Touched     map[driver.Key]struct{}
	Lost        driver.Lanes
}

func (c *Changes) Reset() {
	c.Gap()
	c.View = nil
}

// BeginRead returns the view of a new read. At most one read is in flight.
func (c *Changes) BeginRead(q driver.FetchQuery, excluded Exclusion, lk *Look, now time.Time) *View {
	c.View = &View{Query: q, Excluded: excluded, Look: lk, Sent: now, Count: c.Count, gaps: c.gaps, Touched: map[driver.Key]struct{}{}}
	return c.View
}

func (c *Changes) EndRead() { c.View = nil }

func (c *Changes) Reading() bool { return c.View != nil }

// Note records that a fetch might now bring rows that it did not bring before.
func (c *Changes) Note() { c.Count++ }

// Touch drops the rows of a key from the read in flight.
func (c *Changes) Touch(k driver.Key) {
	c.Note()
	c.Gap()
	c.Touched(k)
	if c.View != nil {
		c.View.Touch(k)
	}
}

func (v *View) Touch(k driver.Key) {
	if k.Key != "" { // rows without a key do not wait for each other
		v.Touched[k] = struct{}{}
	}
}

// LoseLanes drops the rows of some lanes from the read in flight.
func (c *Changes) LoseLanes(lanes driver.Lanes) {
	if c.View != nil {
		c.View.Lost = c.View.Lost.Union(lanes)
	}
}

// Gap records that the table may have a row that is neither in the buffer nor in the stream.
func (c *Changes) Gap() {
	c.gaps++
	if c.InStep {
		c.InStep = false
		c.Poller.FetchBy(time.Now().Add(cadence.Shortest))
	}
}

// Scanned is told of a fetch that looked at the whole table. The stream is in step if no
// gap has occurred since that fetch was sent.
func (c *Changes) Scanned(v *View) { c.InStep = v.gaps == c.gaps }

// Exclusion is the set of buffered rows that one read leaves out.
//
// A read leaves rows out by id. After a restore, a TRUNCATE or a table swap, such an id may
// belong to a new event. The read would hide that event and bring the next one of its key. So
// a fetch also looks up some of the ids in its snapshot, and its rows count only if no id has
// been reused. Otherwise the relay logs "row ids were reused", drops its waiting rows, and reads
// again once the affected batches have returned.
//
// One look-up is usually enough. A row is confirmed if the last fetch has shown it to be in
// the table. Ids are reused from some point upwards, so while a confirmed row is still there,
// it is a witness for the confirmed rows below it, unless those are newer, as they are after an
// import. If a witness is gone, the reply is discarded and the next fetch looks up every row.
type Exclusion struct {
	IDs   []driver.RowID
	items []*state.Item // in the order of ids
	// witnesses are the rows on which others rely.
	witnesses []driver.RowID
}

// Exclusion lists the rows that are in the buffer now.
func (b *Buffer) Exclusion() Exclusion {
	ids := b.IDs()
	items := make([]*state.Item, len(ids))
	for i, id := range ids {
		items[i] = b.Items[id]
	}
	return Exclusion{IDs: ids, items: items}
}

// Probes chooses the witnesses, and returns the ids that a fetch must look up. A row whose
// outcome is being written is about to leave the table, so it is no witness.
func (x *Exclusion) Probes() (ids []driver.RowID) {
	var witness *state.Item
	relied := false
	for _, it := range slices.Backward(x.items) {
		id := it.Row.ID
		if witness != nil && witness.Row.ID.Hi != id.Hi { // the table of another schema
			witness = nil
		}
		if witness != nil && it.Confirmed && !it.Row.Queued.After(witness.Row.Queued) {
			if !relied {
				x.witnesses, relied = append(x.witnesses, witness.Row.ID), true
			}
			continue
		}
		if ids = append(ids, id); it.Confirmed && !it.Settling {
			witness, relied = it, false
		}
	}
	slices.Reverse(ids)
	return ids
}

// Find returns the excluded row with an id, or nil.
func (x *Exclusion) Find(id driver.RowID) *state.Item {
	if i, ok := slices.BinarySearchFunc(x.IDs, id, state.CompareIDs); ok {
		return x.items[i]
	}
	return nil
}

// Confirm takes in [Fetched].Probed. It reports whether the fetch is known to have hidden no
// event, and whether an id is known to be reused.
func (x *Exclusion) Confirm(probed map[driver.RowID]driver.Ref) (complete, reused bool) {
	complete = true
	for id, ref := range probed {
		it := x.Find(id)
		if it == nil {
			continue
		}
		if it.Confirmed = ref.ID == id && state.IsEvent(&it.Row, ref); !it.Confirmed {
			reused = reused || ref.ID == id
			complete = complete && !reused && !slices.Contains(x.witnesses, id)
		}
	}
	if !complete {
		for _, it := range x.items {
			it.Confirmed = false
		}
	}
	return complete, reused
}

// ReusedBy reports whether a row is another event than the excluded row with its id.
func (x *Exclusion) ReusedBy(row driver.Row) bool {
	it := x.Find(row.ID)
	return it != nil && it.Row.EventID != row.EventID
}
