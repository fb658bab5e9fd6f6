package fetch

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
)

// stepTailing starts the next read while the log is tailed. [cadence.Stream] explains when that may
// come from the stream.
func (r *Reader) stepTailing(q storeapi.FetchQuery, isLook bool, now time.Time) {
	stream := r.poller.Schedule().Stream()
	r.poller.Schedule().Wake() // the log notifies, so the writers need not
	if !r.Loop.Reached(stream.NextRead(r.failing, now), now) {
		return
	}
	q.Without = r.filter.ExcludedTopics(isLook, now)
	if isLook || r.failing { // the stream has passed the skipped rows, or those of a fetch whose reply was lost
		r.poller.ReadAgain(cadence.RowsLeftBehind)
	}
	if stream.BeginRead(q.Without, now) {
		r.readStream(q, now)
		return
	}
	stream.BeginFetch(&q, now)
	if !r.tailer.caughtUp || !stream.NeedsScan(now) {
		r.poller.Floors().Apply(&q, now)
	}
	r.fetch(q, isLook, now)
}

func (r *Reader) readStream(q storeapi.FetchQuery, now time.Time) {
	rd, source := r.beginRead(q, r.buffer.Exclusion(), now), r.tailer.source
	rd.records = r.registry.Check().BeginStream()
	r.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		t, err := source.Next(ctx, storeapi.StreamQuery{Rows: q.Rows, Bytes: q.Bytes, WithoutRecords: rd.records.LooksUp()})
		if err == nil {
			err = rd.records.Complete(ctx, &t.Fetched)
		}
		return func() {
			r.buffer.Changes.EndRead()
			switch {
			case r.tailer.source != source: // the stream has ended, which was a gap
			case err != nil:
				r.tailer.end(err)
			default:
				r.streamed(rd, &t)
			}
		}
	})
}

func (r *Reader) streamed(rd *read, t *storeapi.Tailed) {
	hasControls := !t.Now.IsZero()
	r.registry.Take(rd.records, t.Paused, hasControls)
	now := time.Now()
	if hasControls {
		r.events.PausesRead(t.Paused)
	}
	if slices.ContainsFunc(t.Rows, rd.excluded.ReusedBy) || slices.ContainsFunc(t.Closed, rd.excluded.ReusedBy) {
		t.Rows, t.Closed, t.Gap = nil, nil, true
	}
	leftOut := func(row storeapi.Row) bool { // as by a fetch
		_, paused := slices.BinarySearch(rd.query.Without, row.Topic)
		return paused || rd.excluded.Find(row.ID) != nil
	}
	t.Rows, t.Closed = slices.DeleteFunc(t.Rows, leftOut), slices.DeleteFunc(t.Closed, leftOut)
	taken, _ := r.intake.take(rd, &t.Fetched, false)
	if taken > 0 {
		r.Metrics.Tailed.Add(int64(taken))
		r.noteDue(rd, true, now)
	}
	r.poller.Schedule().Stream().Streamed(t, taken, now)
}
