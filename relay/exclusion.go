package relay

import "slices"

// exclusion is the set of buffered rows that one read leaves out.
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
type exclusion struct {
	ids   []RowID
	items []*item // in the order of ids
	// witnesses are the rows on which others rely.
	witnesses []RowID
}

// exclusion lists the rows that are in the buffer now.
func (b *buffer) exclusion() exclusion {
	ids := b.ids()
	items := make([]*item, len(ids))
	for i, id := range ids {
		items[i] = b.items[id]
	}
	return exclusion{ids: ids, items: items}
}

// probes chooses the witnesses, and returns the ids that a fetch must look up. A row whose
// outcome is being written is about to leave the table, so it is no witness.
func (x *exclusion) probes() (ids []RowID) {
	var witness *item
	relied := false
	for _, it := range slices.Backward(x.items) {
		id := it.row.ID
		if witness != nil && witness.row.ID.Hi != id.Hi { // the table of another schema
			witness = nil
		}
		if witness != nil && it.confirmed && !it.row.Queued.After(witness.row.Queued) {
			if !relied {
				x.witnesses, relied = append(x.witnesses, witness.row.ID), true
			}
			continue
		}
		if ids = append(ids, id); it.confirmed && !it.settling {
			witness, relied = it, false
		}
	}
	slices.Reverse(ids)
	return ids
}

// find returns the excluded row with an id, or nil.
func (x *exclusion) find(id RowID) *item {
	if i, ok := slices.BinarySearchFunc(x.ids, id, RowID.compare); ok {
		return x.items[i]
	}
	return nil
}

// confirm takes in [Fetched].Probed. It reports whether the fetch is known to have hidden no
// event, and whether an id is known to be reused.
func (x *exclusion) confirm(probed map[RowID]Ref) (complete, reused bool) {
	complete = true
	for id, ref := range probed {
		it := x.find(id)
		if it == nil {
			continue
		}
		if it.confirmed = ref.ID == id && it.row.isEvent(ref); !it.confirmed {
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

// reusedBy reports whether a row is another event than the excluded row with its id.
func (x *exclusion) reusedBy(row Row) bool {
	it := x.find(row.ID)
	return it != nil && it.row.EventID != row.EventID
}

// isEvent reports whether a probed row is the same event.
func (r *Row) isEvent(probed Ref) bool {
	return probed.EventID == r.EventID && (probed.Created.IsZero() || probed.Created.Equal(r.Created))
}
