package branches

import (
	"context"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// fewRecords is the number of records that may come with every read. Beyond it, a read lists none, and
// the relay then looks up those of the topics that the read has brought. That is as good as one
// snapshot: a record that is gone by then had no copies left.
const fewRecords = 32

// RecordRead is how one read learns the records. It belongs to the read's goroutine until that returns.
type RecordRead struct {
	lookUp func(context.Context, []string) ([]storeapi.Control, error) // nil if the read lists them all
	topics []string
	found  []storeapi.Control
}

// beginLookUp returns a read that asks for the given topics, and for those whose record this relay
// or another one waits for.
func (r *Registry) beginLookUp(topics []string) *RecordRead {
	watched := slices.AppendSeq(r.deviations.awaitingOperator(), maps.Keys(r.writer.changes))
	for _, other := range r.lease.Balancer().Others() {
		if other.Says == nil {
			continue
		}
		if topic, branch := naming.CutBranch(other.Says.Standby.Subject); branch != "" {
			watched = append(watched, topic)
		}
	}
	return &RecordRead{lookUp: r.store.RecordLister.Records, topics: append(watched, topics...)}
}

// LooksUp reports whether the read itself may leave the records out.
func (rr *RecordRead) LooksUp() bool { return rr.lookUp != nil }

// Complete follows a read that has succeeded.
func (rr *RecordRead) Complete(ctx context.Context, f *storeapi.Fetched) (err error) {
	if rr.lookUp == nil {
		return nil
	}
	for _, rows := range [][]storeapi.Row{f.Rows, f.Closed} {
		for i := range rows {
			if topic, branch := naming.CutBranch(rows[i].Topic); branch == "" && (i == 0 || topic != rows[i-1].Topic) {
				rr.topics = append(rr.topics, topic)
			}
		}
	}
	slices.Sort(rr.topics)
	rr.topics = slices.Compact(rr.topics)
	if len(rr.topics) > 0 {
		rr.found, err = rr.lookUp(ctx, rr.topics)
	}
	return err
}

// Take takes the records of a read, before its rows. listed says whether the read has any controls.
func (r *Registry) Take(rr *RecordRead, controls []storeapi.Control, listed bool) {
	if rr.lookUp != nil {
		r.readSome(rr.topics, rr.found)
	} else if listed {
		r.Read(controls)
	}
}
