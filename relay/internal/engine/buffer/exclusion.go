package buffer

import (
	"cmp"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/adapter"
)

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
	IDs   []storeapi.RowID
	items []*Item // in the order of IDs
	// witnesses are the rows on which others rely.
	witnesses []storeapi.RowID
}

// Exclusion lists the rows that are in the buffer now.
func (b *Buffer) Exclusion() Exclusion {
	ids := b.ids()
	items := make([]*Item, len(ids))
	for i, id := range ids {
		items[i] = cmp.Or(b.items[id], b.Locked.keyless[id])
	}
	return Exclusion{IDs: ids, items: items}
}

// Probes chooses the witnesses, and returns the ids that a fetch must look up. A row whose
// outcome is being written is about to leave the table, so it is no witness.
func (x *Exclusion) Probes() (ids []storeapi.RowID) {
	var witness *Item
	relied := false
	for _, it := range slices.Backward(x.items) {
		id := it.Row.ID
		if witness != nil && witness.Row.ID.Hi != id.Hi { // the table of another schema
			witness = nil
		}
		if witness != nil && it.confirmed && !it.Row.Queued.After(witness.Row.Queued) {
			if !relied {
				x.witnesses, relied = append(x.witnesses, witness.Row.ID), true
			}
			continue
		}
		ids = append(ids, id)
		if it.confirmed && !it.settling {
			witness, relied = it, false
		}
	}
	slices.Reverse(ids)
	return ids
}

// Find returns the excluded row with an id, or nil.
func (x *Exclusion) Find(id storeapi.RowID) *Item {
	if i, ok := slices.BinarySearchFunc(x.IDs, id, adapter.CompareIDs); ok {
		return x.items[i]
	}
	return nil
}

// Confirm takes in [storeapi.Fetched].Probed. It reports whether the fetch is known to have hidden no
// event, and whether an id is known to be reused.
func (x *Exclusion) Confirm(probed map[storeapi.RowID]storeapi.Ref) (complete, reused bool) {
	complete = true
	for id, ref := range probed {
		it := x.Find(id)
		if it == nil {
			continue
		}
		it.confirmed = ref.ID == id && adapter.SameEvent(it.Row.Ref, ref)
		if !it.confirmed {
			reused = reused || ref.ID == id
			complete = complete && !reused && !slices.Contains(x.witnesses, id)
		}
	}
	if !complete {
		for _, it := range x.items {
			it.confirmed = false
		}
	}
	return complete, reused
}

// ReusedBy reports whether a row is another event than the excluded row with its id.
func (x *Exclusion) ReusedBy(row storeapi.Row) bool {
	it := x.Find(row.ID)
	return it != nil && it.Row.EventID != row.EventID
}
