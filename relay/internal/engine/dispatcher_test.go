package engine

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
	"github.com/postrider/postrider/relay/internal/spec"
)

func TestDispatcher_SharesABatchBetweenKeysAndSendsNoKeyTwice(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	d := buffered(p, "aaaabbc")[0].Dest
	for range 3 {
		d.Sizer.Learn(1, 1, time.Millisecond, time.Minute)
	}
	d.Sizer.Limit(6)
	want(t, "first batch", keysOf(p.dispatcher.Batcher.Form(d.Outlet, time.Now()).Items), "aabbc")
	want(t, "batch while those keys are in flight", keysOf(p.dispatcher.Batcher.Form(d.Outlet, time.Now()).Items), "")
}

func TestDispatcher_BatchesDoubleWhileTheySucceed(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	buffered(p, "abc")
	for _, delivered := range []string{"a", "abc"} {
		p.dispatcher.Step(time.Now())
		finish(p)
		want(t, "delivered", keysOf(p.settler.Next.Delivered), delivered)
	}
}

func TestDispatcher_ProbesWithTheYoungestKeyThatHasNotFailed(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	d := p.router.Topic("t").Dest
	failAlone(p, &state.Item{Row: testRow(3, "c"), Dest: d})
	p.breaker.Step(time.Now().Add(time.Minute))
	buffered(p, "abc")
	want(t, "probe", keysOf(p.dispatcher.Batcher.Form(d.Outlet, time.Now()).Items), "b")
}

// failAlone records that a batch of one event has failed.
func failAlone(p *pump, it *state.Item) judge.Fault {
	b := &state.Batch{Items: []*state.Item{it}, Began: p.breaker.Calls}
	p.breaker.Observe(b, []error{errDown})
	return p.breaker.Decide(b, it, errDown, false).Fault
}

func TestBreaker_BlamesAKeyOnlyAfterOthersPassed(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	items := buffered(p, "ab")
	b, d, bad := p.breaker, items[0].Dest, items[0]
	want(t, "fault", failAlone(p, bad), judge.Outage)
	want(t, "state", d.Judge.State(), judge.Open)
	want(t, "buffered rows", len(p.buffer.Items), 0)
	b.Observe(&state.Batch{Items: items[1:]}, []error{nil})
	want(t, "state after a success that began before the failure", d.Judge.State(), judge.Open)
	b.Step(d.Judge.Until())
	want(t, "state after the pause", d.Judge.State(), judge.HalfOpen)
	b.Observe(&state.Batch{Items: items[1:], Began: b.Calls}, []error{nil})
	want(t, "fault after others passed", failAlone(p, bad), judge.Own)
	want(t, "state", d.Judge.State(), judge.Closed)
}

func TestPolicy_CountsOnlyTheBrokersAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err      error
		attempts int
		key      string
		want     string
	}{
		{errDown, 2, "k", "nothing"},
		{errclass.Rejected(errDown), 0, "k", "retry 1"},
		{errclass.Rejected(errDown), 2, "k", "blocked 3"},
		{errclass.Permanent(errDown), 0, "k", "blocked 1"},
		{errclass.Permanent(errDown), 0, "", "dead 1"},
	} {
		p, it := wired(t, &stubStore{}, spec.Route{MaxAttempts: 3}), &state.Item{Row: testRow(1, c.key)}
		it.Row.Attempts = c.attempts
		p.buffer.Add(it, p.router.Topic("t"), false)
		p.breaker.Observe(&state.Batch{Items: []*state.Item{it}}, []error{c.err})
		got := "nothing"
		if v, fault := p.competitor.Policy.Fail(&state.Batch{}, it, c.err, false); v.Death != nil {
			got = fmt.Sprint("dead ", v.Death.Attempts)
		} else if fault != judge.Outage {
			got = fmt.Sprint(v.Mark.Held, " ", v.Mark.Attempts)
		}
		want(t, fmt.Sprint(c), got, c.want)
	}
}

func TestEvictor_DropsTheRowsOfAStuckDestination(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	d := buffered(p, "abcdefghijkl")[0].Dest
	p.dispatcher.Step(time.Now())
	want(t, "evicts from a destination that moves", p.evictor.MakeRoom(d.Load.Moved), false)
	want(t, "evicts", p.evictor.MakeRoom(d.Load.Moved.Add(state.StuckAfter)), true)
	want(t, "rows left", d.Queued, p.DB.Batch)
	want(t, "excluded", strings.Join(p.router.Excluded(), ","), "t")
	finish(p)
	want(t, "excluded while it has rows", len(p.router.Excluded()), 1)
	p.buffer.DropWhere(buffer.EveryQueue)
	p.evictor.Step(time.Now())
	want(t, "excluded after its rows have left", len(p.router.Excluded()), 0)
}

func TestBuffer_AWaitingRowKeepsNoPayloadOfItsFetch(t *testing.T) {
	t.Parallel()
	var b buffer.Buffer
	slab := []state.Item{{Row: driver.Row{Payload: make([]byte, 1<<20)}}, {}}
	payload := weak.Make(&slab[0].Row.Payload[0])
	b.Release([]*state.Item{&slab[0]})
	runtime.GC()
	want(t, "the settled row's payload is freed", payload.Value() == nil, true)
	runtime.KeepAlive(&slab[1])
}

// Topics made of ids: one for each order, none of which comes again.
func TestRouter_ForgetsUnusedTopics(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{}, spec.Route{Topic: "order.*"})
	r := p.router
	r.Topic("nowhere")
	waiting := &state.Item{Row: driver.Row{Ref: driver.Ref{ID: driver.IntID(1)}, Key: driver.Key{Topic: "order.waiting", Key: "k"}}}
	p.buffer.Add(waiting, r.Topic("order.waiting"), false)
	down := r.Topic("order.down").Dest
	failAlone(p, &state.Item{Dest: down})
	for i := range 50 * destinations.KeptUnused {
		r.Topic(fmt.Sprintf("order.%d", i))
	}
	if max(len(r.Topics), len(r.Destinations), len(r.Outlets)) > 2*destinations.KeptUnused {
		t.Errorf("%d topics, %d destinations, %d outlets", len(r.Topics), len(r.Destinations), len(r.Outlets))
	}
	for _, name := range []string{"nowhere", "order.waiting", "order.down"} {
		want(t, name+" is remembered", r.Topics[name] != nil, true)
	}
	want(t, "the destination of a buffered row", r.Topic("order.waiting").Dest, waiting.Dest)
	want(t, "the destination that is down", r.Topic("order.down").Dest, down)
}

func TestRouter_KeepsExcludingAPausedDestination(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{})
	p.PausesRead([]driver.Control{{Kind: "destination", Name: "0"}})
	for i := range 2 * destinations.KeptUnused {
		p.router.Topic(fmt.Sprint(i))
	}
	want(t, "excluded", strings.Join(p.router.Excluded(), ","), "0")
}

func TestDispatcher_FailingRetriesDoNotKeepTheWindowSmall(t *testing.T) {
	t.Parallel()
	d := wired(t, &stubStore{}).router.Topic("t").Dest
	d.Outlet.Concurrency = 32
	d.Load.Start(false, time.Now())
	for range 8 {
		d.LearnRequest(nil, false, time.Millisecond)
		d.LearnRequest(errclass.Unavailable(errors.New("503")), true, time.Millisecond)
	}
	want(t, "a ninth request starts at once", d.Window.NextStart(8, false).IsZero(), true)
	d.LearnRequest(errclass.Unavailable(errors.New("503")), false, time.Millisecond)
	want(t, "also after a first try has failed", d.Window.NextStart(8, false).IsZero(), false)
}
