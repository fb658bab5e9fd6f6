package engine

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
)

func TestReader_DropsRowsThatChangedDuringTheFetch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		rows := []storeapi.Row{testRow(1, "a"), testRow(2, "b"), testRow(3, "c"), testRow(4, "d")}
		for fetched, added := range map[int]int{2: 0, 4: 1} {
			p := wired(t, &stubStore{fetched: &storeapi.Fetched{Rows: rows[:fetched]}})
			buffered(p, "a")
			p.reader.Step(time.Now())
			p.buffer.Changes.Touch(storeapi.Key{Topic: "t", Key: "b"})
			var lost driver.Lanes
			lost.Add(storeapi.LaneOf("c", [16]byte{}))
			p.buffer.DropLanes(lost)
			finish(p)
			want(t, "taken", p.buffer.Len()-1, added)
			want(t, "a row is still due", p.reader.DueSince().IsZero(), false)
			want(t, "the unchanged key is buffered", p.buffer.Item(storeapi.IntID(4)) != nil, added > 0)
		}
	})
}

func TestReader_AFetchIsEmptyOnlyIfNothingChangedMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, &stubStore{fetched: &storeapi.Fetched{}})
		for _, changed := range []bool{true, false} {
			p.poller.ReadAgain(cadence.FetchAwaited)
			p.reader.Step(time.Now())
			if changed {
				p.poller.ReadAgain(cadence.RowsSettled)
			}
			finish(p)
			empty, _ := p.reader.FoundNothing()
			want(t, "empty", empty, !changed)
		}
	})
}

func TestLoop_AResetDropsTheResultsOfQueries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ran := wired(t, &stubStore{}), ""
		p.Loop.Query(time.Minute, func(context.Context) func() { return func() { ran += "stale" } })
		p.Loop.Reset()
		p.Loop.Query(time.Minute, func(context.Context) func() { return func() { ran += "fresh" } })
		finish(p)
		want(t, "results", ran, "fresh")
	})
}

// ringingStore rings once, on the goroutine that listens.
type ringingStore struct {
	*soleLeaser
	storeapi.Waker
}

func (ringingStore) Listen(ctx context.Context, ring func()) error {
	ring()
	<-ctx.Done()
	return nil
}

// The pump resets its state after a failover while the store may be ringing.
// The race detector fails this test if a ring reads that state.
func TestListener_RingsWhileThePumpResets(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, ringingStore{soleLeaser: &soleLeaser{}})
		ctx, cancel := context.WithCancel(t.Context())
		stopped := p.poller.Listener().Listen(ctx)
		p.poller.Listener().Keep(true)
		p.reset()
		<-p.poller.Listener().Signal()
		cancel()
		<-stopped
		want(t, "further signals", len(p.poller.Listener().Signal()), 0)
	})
}
