package relay

import (
	"fmt"
	"testing"
	"time"
)

func TestLastMarks_OneMarkOfEachRow(t *testing.T) {
	t.Parallel()
	mark := func(id int64, text string) Mark { return Mark{Ref: Ref{ID: IntID(id)}, Error: text} }
	got := lastMarks([]Mark{mark(1, "note"), mark(2, "other"), mark(1, "taken back")})
	if len(got) != 2 || got[0].Error != "taken back" || got[1].Error != "other" {
		t.Errorf("%+v", got)
	}
}

func TestSettler_KeepsRowsBufferedUntilTheirOutcomeCommits(t *testing.T) {
	t.Parallel()
	var written []string
	answer := error(ErrLeaseLost)
	p := wired(t, &stubStore{settle: func(s Settlement) error {
		written = append(written, fmt.Sprint(len(s.Delivered), len(s.Dead)))
		return answer
	}})
	items := buffered(p, "ab")
	p.settler.deliver(items[0])
	p.settler.add(items[1], verdict{death: &Death{}}, nil)
	commit(p)
	want(t, "buffered after a failure", len(p.buffer.items), 2)
	answer = nil
	commit(p)
	want(t, "delivered and dead rows of each attempt", fmt.Sprint(written), "[1 1 1 0]")
	want(t, "buffered", len(p.buffer.items), 0)
	want(t, "idle", p.settler.idle(), true)
}

func TestSettler_LingersOnlyWhileMoreOutcomesAreLikely(t *testing.T) {
	t.Parallel()
	s := wired(t, &stubStore{}).settler
	for setting, steady := range map[time.Duration][2]time.Duration{
		NoLinger: {steadyLinger, longestLinger}, 25 * time.Millisecond: {100 * time.Millisecond, 100 * time.Millisecond}, time.Minute: {time.Second, time.Second},
	} {
		s.db.Linger = setting
		for load, linger := range map[traffic]time.Duration{
			{}: 0, {busy: true}: busyLinger, {rate: 100}: steady[0], {rate: 100, awaited: true}: 0, {rate: 1e6}: steady[1],
		} {
			want(t, fmt.Sprintf("linger %v, %+v", setting, load), s.linger(load), linger)
		}
	}
}

func TestSettler_LingersForAHundredRowsBesideAStream(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	s := wired(t, &stubStore{}).settler
	for load, linger := range map[traffic]time.Duration{
		{rate: 10}: 0, {rate: 50}: 500 * ms, {rate: 400}: 250 * ms, {rate: 10_000}: 100 * ms, {rate: 400, awaited: true}: 0,
	} {
		load.streamed = true
		want(t, fmt.Sprintf("%+v", load), s.linger(load), linger)
	}
	for setting, linger := range map[time.Duration]time.Duration{NoLinger: steadyLinger, 5 * ms: 100 * ms, time.Minute: settleWithin} {
		s.db.Linger = setting
		want(t, fmt.Sprint("linger ", setting), s.linger(traffic{rate: 100, streamed: true}), linger)
	}
}

func TestHeldKeys_HoldsAllRowsOfAKeyInOneSettlement(t *testing.T) {
	t.Parallel()
	var marks []Held
	p := wired(t, &stubStore{settle: func(s Settlement) error {
		for _, m := range s.Marks {
			marks = append(marks, m.Held)
		}
		return nil
	}})
	head := buffered(p, "aaab")[0]
	p.heldKeys.hold(p.buffer.take(head.dest, false, 0, 2, eventSet{}), deferred(head, time.Second, errDown))
	want(t, "held before the commit", p.heldKeys.has(head.row.Key), true)
	commit(p)
	want(t, "marks", fmt.Sprint(marks), "[retry behind behind]")
	want(t, "held here after the commit", p.heldKeys.has(head.row.Key), false)
	want(t, "buffered", len(p.buffer.items), 1)
}

func TestHeldKeys_ReadsAgainIfTheLaneWasAwayDuringTheRead(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{readKeys: func([]Key) []KeyRead { return []KeyRead{{Rows: []Row{testRow(1, "a")}}} }})
	p.recordCheck.beginFetch()
	p.recordCheck.fetched()
	p.heldKeys.requestRead(Key{"t", "a"})
	p.heldKeys.step(time.Now())
	p.heldKeys.loseLanes(AllLanes)
	finish(p)
	want(t, "buffered from the stale read", len(p.buffer.items), 0)
	p.heldKeys.step(time.Now())
	finish(p)
	want(t, "buffered from the second read", len(p.buffer.items), 1)
}

func TestKeyScan_StartsOverAfterAChangeInMidScan(t *testing.T) {
	t.Parallel()
	var pages []string
	p := wired(t, &stubStore{heldKeys: func(after Key) ([]Key, Key) {
		if pages = append(pages, after.Key); after.Key == "" {
			return nil, Key{"t", "m"}
		}
		return nil, Key{}
	}})
	for p.keyScan.busy() {
		p.keyScan.step(time.Now())
		if finish(p); len(pages) == 1 {
			p.keyScan.rescan(time.Now())
		}
	}
	want(t, "pages", fmt.Sprintf("%q", pages), `["" "m" "" "m"]`)
}

// The race detector fails this test if a reset writes what the query's goroutine reads.
func TestKeyScan_AResetDropsThePageInFlight(t *testing.T) {
	t.Parallel()
	p := wired(t, &stubStore{heldKeys: func(Key) ([]Key, Key) { return []Key{{"t", "a"}}, Key{} }})
	p.keyScan.step(time.Now())
	p.reset()
	finish(p)
	want(t, "keys to read", len(p.heldKeys.toRead), 0)
}

func TestMaintenance_RunsOneTaskAtATime(t *testing.T) {
	t.Parallel()
	var tasks string
	due := 2 * promoteRows
	p := wired(t, &stubStore{
		promote: func() int { n := min(due, promoteRows); tasks, due = tasks+"p", due-n; return n },
		keep:    func() Kept { tasks += "k"; return Kept{} },
	})
	p.maintenance.promoteSoon()
	for now, i := time.Now(), 0; i < 6; i++ {
		p.maintenance.step(now)
		p.maintenance.step(now)
		want(t, "at most one task in flight", p.loop.running <= 1, true)
		finish(p)
	}
	want(t, "promotions and housekeeping", tasks, "pppk")
}
