package engine

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/pace"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

func TestReader_DropsRowsThatChangedDuringTheFetch(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	buffered(p, "a")
	v := p.changes.BeginRead(driver.FetchQuery{}, buffer.Exclusion{}, nil, time.Now())
	p.changes.Touch(driver.Key{"t", "b"})
	var lost driver.Lanes
	lost.Add(driver.LaneOf("c", [16]byte{}))
	p.changes.LoseLanes(lost)
	taken, dropped := p.reader.Take(v, driver.Fetched{Rows: []driver.Row{testRow(1, "a"), testRow(2, "b"), testRow(3, "c"), testRow(4, "d")}}, true)
	want(t, "taken", taken, 1)
	want(t, "fetch again", dropped, true)
	want(t, "the unchanged key is buffered", p.buffer.Items[driver.IntID(4)] != nil, true)
}

func TestReader_AFetchIsEmptyOnlyIfNothingChangedMeanwhile(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	for _, changed := range []bool{true, false} {
		v := p.changes.BeginRead(driver.FetchQuery{}, buffer.Exclusion{}, nil, time.Now())
		if changed {
			p.changes.Note()
		}
		p.reader.Fetched(v, &branches.RecordRead{}, driver.Fetched{}, nil)
		want(t, "empty", p.reader.Empty, !changed)
	}
}

// Each wait would otherwise gather more rows, whose time would lengthen the next wait.
func TestReadBudget_DoesNotChargeTheWorkForEachRow(t *testing.T) {
	t.Parallel()
	b, now := wired(t, &stubStore{}).poller.Budget, time.Now()
	for range 100 {
		now = now.Add(25 * time.Millisecond)
		want(t, "a fetch is allowed", b.Spent.Next().Before(now), true)
		b.Charge(driver.Fetched{Rows: make([]driver.Row, 250), Took: 7 * time.Millisecond, Exempt: 5 * time.Millisecond}, true, now, now)
	}
}

func TestLoop_AResetDropsTheResultsOfQueries(t *testing.T) {
	t.Parallel()
	p, ran := wired(t, &stubStore{}), ""
	p.Loop.Query(time.Minute, func(context.Context) func() { return func() { ran += "stale" } })
	p.Loop.Reset()
	p.Loop.Query(time.Minute, func(context.Context) func() { return func() { ran += "fresh" } })
	finish(p)
	want(t, "results", ran, "fresh")
}

func TestPoller_BacksOffUpToThePollIntervalOrTheNextDueRow(t *testing.T) {
	t.Parallel()
	p, now := wired(t, &stubStore{}), time.Now()
	v := &buffer.View{Sent: now}
	p.poller.BeginFetch(&v.Query, now)
	p.poller.Saw(0, now)
	for _, wait := range []time.Duration{cadence.Shortest, cadence.Shortest, 2 * cadence.Shortest, 4 * cadence.Shortest} {
		p.poller.Fetched(v.Query, v.Sent, driver.Fetched{}, 0, false, now)
		want(t, "wait", p.poller.NextFetch.Sub(now), wait)
		now, v.Sent = p.poller.NextFetch, p.poller.NextFetch
	}
	want(t, "longest wait", p.poller.Pacer.Wait(now.Add(time.Hour), false), p.DB.PollInterval)
	p.poller.Fetched(v.Query, v.Sent, driver.Fetched{Next: 3 * time.Millisecond}, 0, false, now)
	want(t, "wait for a due row", p.poller.NextFetch.Sub(now), 3*time.Millisecond)
	want(t, "due", p.poller.Due(now), false)
	p.poller.Fetched(v.Query, v.Sent, driver.Fetched{More: true}, 1, false, now)
	want(t, "due after a full fetch", p.poller.Due(now), true)
}

func TestStreamPacer_ReadsTheStreamOnlyAfterAFetchWithoutAGap(t *testing.T) {
	t.Parallel()
	p, now := wired(t, &stubStore{}), time.Now()
	s := p.reader.Stream
	s.Attach(struct{ driver.Stream }{})
	for _, gap := range []bool{true, false} {
		p.poller.BeginQuery(&driver.FetchQuery{}, now)
		v := p.changes.BeginRead(driver.FetchQuery{}, buffer.Exclusion{}, nil, now)
		if gap {
			p.changes.Gap()
		}
		s.Fetched(v, false, 0, now)
		want(t, "reads the stream", s.BeginRead(nil, now), !gap)
	}
	want(t, "reads it when the excluded topics changed", s.BeginRead([]string{"t"}, now), false)
}

func TestStreamPacer_AFailedFetchIsNoSweep(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	s := p.reader.Stream
	s.Attach(struct{ driver.Stream }{})
	p.reader.StepTailing(driver.FetchQuery{}, false, time.Now())
	p.changes.Scanned(p.changes.View)
	finish(p)
	s.Streamed(driver.Tailed{}, 1, time.Now())
	want(t, "the fetch is repeated at once", s.NextRead(p.reader.Failing, time.Now()).Before(time.Now()), true)
}

// ringingStore rings once, on the goroutine that listens.
type ringingStore struct {
	driver.Store
	driver.Waker
}

func (ringingStore) Listen(ctx context.Context, ring func()) error {
	ring()
	<-ctx.Done()
	return nil
}

// The pump resets its state after a failover while the store may be ringing.
// The race detector fails this test if a ring reads that state.
func TestDoorbell_RingsWhileThePumpResets(t *testing.T) {
	t.Parallel()
	p := wired(t, ringingStore{})
	ctx, cancel := context.WithCancel(t.Context())
	stopped := p.poller.Listen(ctx)
	p.poller.Doorbell.Keep(true)
	p.reset()
	<-p.poller.Doorbell.Signal
	cancel()
	<-stopped
	want(t, "further signals", len(p.poller.Doorbell.Signal), 0)
}

// MySQL's wake-up by GTID notifies for the commits of all tables.
func TestPoller_EndlessNotificationsDoNotPreventFullFetches(t *testing.T) {
	t.Parallel()
	p, now, full := wired(t, &stubStore{}), time.Now(), 0
	for end := now.Add(10 * p.DB.PollInterval); now.Before(end); now = now.Add(20 * time.Millisecond) {
		v := &buffer.View{Sent: now}
		p.poller.Notify()
		if p.poller.BeginFetch(&v.Query, now); !v.Query.Peek {
			full++
		}
		p.poller.Fetched(v.Query, v.Sent, driver.Fetched{}, 0, false, now)
	}
	want(t, "full fetches", full, 10)
}

func TestStreamPacer_AFullReadIsFollowedAtOnceDespiteLinger(t *testing.T) {
	t.Parallel()
	p, now := wired(t, &stubStore{}), time.Now()
	p.poller.BeginSweep()
	p.changes.Scanned(p.changes.BeginRead(driver.FetchQuery{}, buffer.Exclusion{}, nil, now))
	for _, more := range []bool{true, false} {
		p.reader.Stream.BeginRead(nil, now)
		p.reader.Stream.Streamed(driver.Tailed{Fetched: driver.Fetched{More: more}}, pace.FullRows, now)
		p.poller.Notify()
		want(t, "the next read is due", p.reader.Stream.NextRead(false, now).Equal(now), more)
	}
}
