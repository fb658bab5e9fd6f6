package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

func TestLastMarks_OneMarkOfEachRow(t *testing.T) {
	t.Parallel()
	mark := func(id int64, text string) driver.Mark {
		return driver.Mark{Ref: driver.Ref{ID: driver.IntID(id)}, Error: text}
	}
	got := state.LastMarks([]driver.Mark{mark(1, "note"), mark(2, "other"), mark(1, "taken back")})
	if len(got) != 2 || got[0].Error != "taken back" || got[1].Error != "other" {
		t.Errorf("%+v", got)
	}
}

func TestSettler_KeepsRowsBufferedUntilTheirOutcomeCommits(t *testing.T) {
	t.Parallel()
	var written []string
	answer := error(errclass.ErrLeaseLost)
	p := wired(t, &stubStore{settle: func(s driver.Settlement) error {
		written = append(written, fmt.Sprint(len(s.Delivered), len(s.Dead)))
		return answer
	}})
	items := buffered(p, "ab")
	p.settler.Deliver(items[0])
	p.settler.Add(items[1], state.Verdict{Death: &driver.Death{}}, nil)
	commit(p)
	want(t, "buffered after a failure", len(p.buffer.Items), 2)
	answer = nil
	commit(p)
	want(t, "delivered and dead rows of each attempt", fmt.Sprint(written), "[1 1 1 0]")
	want(t, "buffered", len(p.buffer.Items), 0)
	want(t, "idle", p.settler.Idle(), true)
}

func TestSettler_LingersOnlyWhileMoreOutcomesAreLikely(t *testing.T) {
	t.Parallel()
	s := wired(t, &stubStore{}).settler
	for setting, steady := range map[time.Duration][2]time.Duration{
		spec.NoLinger: {settle.SteadyLinger, settle.LongestLinger}, 25 * time.Millisecond: {100 * time.Millisecond, 100 * time.Millisecond}, time.Minute: {time.Second, time.Second},
	} {
		s.DB.Linger = setting
		for load, linger := range map[settle.Traffic]time.Duration{
			{}: 0, {Busy: true}: settle.BusyLinger, {Rate: 100}: steady[0], {Rate: 100, Awaited: true}: 0, {Rate: 1e6}: steady[1],
		} {
			want(t, fmt.Sprintf("linger %v, %+v", setting, load), s.Linger(load), linger)
		}
	}
}

func TestSettler_LingersForAHundredRowsBesideAStream(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	s := wired(t, &stubStore{}).settler
	for load, linger := range map[settle.Traffic]time.Duration{
		{Rate: 10}: 0, {Rate: 50}: 500 * ms, {Rate: 400}: 250 * ms, {Rate: 10_000}: 100 * ms, {Rate: 400, Awaited: true}: 0,
	} {
		load.Streamed = true
		want(t, fmt.Sprintf("%+v", load), s.Linger(load), linger)
	}
	for setting, linger := range map[time.Duration]time.Duration{spec.NoLinger: settle.SteadyLinger, 5 * ms: 100 * ms, time.Minute: settle.SettleWithin} {
		s.DB.Linger = setting
		want(t, fmt.Sprint("linger ", setting), s.Linger(settle.Traffic{Rate: 100, Streamed: true}), linger)
	}
}

func TestHeldKeys_HoldsAllRowsOfAKeyInOneSettlement(t *testing.T) {
	t.Parallel()
	var marks []driver.Held
	p := wired(t, &stubStore{settle: func(s driver.Settlement) error {
		for _, m := range s.Marks {
			marks = append(marks, m.Held)
		}
		return nil
	}})
	head := buffered(p, "aaab")[0]
	p.heldKeys.Hold(p.buffer.Take(head.Dest, false, 0, 2, state.EventSet{}), state.Deferred(head, time.Second, errDown))
	want(t, "held before the commit", p.heldKeys.Has(head.Row.Key), true)
	commit(p)
	want(t, "marks", fmt.Sprint(marks), "[retry behind behind]")
	want(t, "held here after the commit", p.heldKeys.Has(head.Row.Key), false)
	want(t, "buffered", len(p.buffer.Items), 1)
}

func TestHeldKeys_ReadsAgainIfTheLaneWasAwayDuringTheRead(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{readKeys: func([]driver.Key) []driver.KeyRead { return []driver.KeyRead{{Rows: []driver.Row{testRow(1, "a")}}} }})
	p.recordCheck.BeginFetch()
	p.recordCheck.Fetched()
	p.heldKeys.RequestRead(driver.Key{"t", "a"})
	p.heldKeys.Step(time.Now())
	p.heldKeys.LoseLanes(driver.AllLanes)
	finish(p)
	want(t, "buffered from the stale read", len(p.buffer.Items), 0)
	p.heldKeys.Step(time.Now())
	finish(p)
	want(t, "buffered from the second read", len(p.buffer.Items), 1)
}

func TestKeyScan_StartsOverAfterAChangeInMidScan(t *testing.T) {
	t.Parallel()
	var pages []string
	p := wired(t, &stubStore{heldKeys: func(after driver.Key) ([]driver.Key, driver.Key) {
		if pages = append(pages, after.Key); after.Key == "" {
			return nil, driver.Key{"t", "m"}
		}
		return nil, driver.Key{}
	}})
	for p.keyScan.Busy() {
		p.keyScan.Step(time.Now())
		if finish(p); len(pages) == 1 {
			p.keyScan.Rescan(time.Now())
		}
	}
	want(t, "pages", fmt.Sprintf("%q", pages), `["" "m" "" "m"]`)
}

// The race detector fails this test if a reset writes what the query's goroutine reads.
func TestKeyScan_AResetDropsThePageInFlight(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{heldKeys: func(driver.Key) ([]driver.Key, driver.Key) { return []driver.Key{{"t", "a"}}, driver.Key{} }})
	p.keyScan.Step(time.Now())
	p.reset()
	finish(p)
	want(t, "keys to read", len(p.heldKeys.ToRead), 0)
}

func TestMaintenance_RunsOneTaskAtATime(t *testing.T) {
	t.Parallel()
	var tasks string
	due := 2 * settle.PromoteRows
	p := wired(t, &stubStore{
		promote: func() int { n := min(due, settle.PromoteRows); tasks, due = tasks+"p", due-n; return n },
		keep:    func() driver.Kept { tasks += "k"; return driver.Kept{} },
	})
	p.maintenance.PromoteSoon()
	for now, i := time.Now(), 0; i < 6; i++ {
		p.maintenance.Step(now)
		p.maintenance.Step(now)
		want(t, "at most one task in flight", p.Loop.Running <= 1, true)
		finish(p)
	}
	want(t, "promotions and housekeeping", tasks, "pppk")
}
