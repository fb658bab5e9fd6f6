package cadence

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/pace"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

const testPoll = 500 * time.Millisecond

func newTestSchedule(now time.Time) *Schedule {
	return NewSchedule(Settings{Poll: testPoll, Sweep: 2 * time.Second, Relays: func() int { return 1 }}, now)
}

// fetch plays a fetch that takes no time, and returns its query.
func fetch(s *Schedule, reply storeapi.Fetched, taken int, now time.Time) (q storeapi.FetchQuery) {
	s.BeginFetch(&q, false, now)
	s.Fetched(Result{Query: &q, Reply: &reply, Sent: now, Version: s.Version(), Taken: taken}, now)
	return q
}

// inStep returns a schedule whose stream is in step, and which has no fetch due.
func inStep(now time.Time) *Schedule {
	s := newTestSchedule(now)
	s.Stream().Switch(true, now)
	fetch(s, storeapi.Fetched{}, 0, now)
	s.KeyScan().Returned(false, now, now)
	return s
}

func want[T comparable](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Errorf("%s: got %v, want %v", what, got, wanted)
	}
}

func TestCause_EachHasAnEffectAndNoneWeakensAnother(t *testing.T) {
	t.Parallel()
	observe := func(causes ...Cause) effect {
		now := time.Now()
		s := inStep(now)
		before := s.Version()
		for _, cause := range causes {
			s.Note(cause, now)
		}
		return effect{outdates: s.Outdated(before), gap: !s.Stream().InStep(), rescans: s.KeyScan().Busy(), fetch: s.requested}
	}
	want(t, "without a cause", observe(), effect{})
	for first, a := range effects {
		want(t, fmt.Sprint("cause ", first, " has no effect"), a == effect{}, false)
		for second, b := range effects {
			both := effect{a.outdates || b.outdates, a.gap || b.gap, a.rescans || b.rescans, max(a.fetch, b.fetch)}
			want(t, fmt.Sprint("causes ", first, " and ", second), observe(Cause(first), Cause(second)), both)
		}
	}
}

// Each wait would otherwise gather more rows, whose time would lengthen the next wait.
func TestSchedule_DoesNotChargeTheWorkForEachRow(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := newTestSchedule(now)
	reply := &storeapi.Fetched{Rows: make([]storeapi.Row, 250), Took: 7 * time.Millisecond, Exempt: 5 * time.Millisecond}
	for range 100 {
		now = now.Add(25 * time.Millisecond)
		want(t, "a fetch is allowed", s.budget.Next().Before(now), true)
		s.charge(Result{Query: &storeapi.FetchQuery{Peek: true}, Reply: reply, Sent: now}, now)
	}
}

func TestSchedule_BacksOffUpToThePollIntervalOrTheNextDueRow(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := newTestSchedule(now)
	for _, wait := range []time.Duration{Shortest, Shortest, 2 * Shortest, 4 * Shortest} {
		fetch(s, storeapi.Fetched{}, 0, now)
		want(t, "wait", s.NextFetch(now).Sub(now), wait)
		now = s.NextFetch(now)
	}
	want(t, "longest wait", s.pacer.Wait(now.Add(time.Hour), false), testPoll)
	s.Note(FetchAwaited, now) // a peek would not tell what is due
	fetch(s, storeapi.Fetched{Next: 3 * time.Millisecond}, 0, now)
	want(t, "wait for a due row", s.NextFetch(now).Sub(now), 3*time.Millisecond)
	fetch(s, storeapi.Fetched{More: true}, 1, now)
	want(t, "due after a full fetch", s.NextFetch(now), now)
}

// MySQL's wake-up by GTID notifies for the commits of all tables.
func TestSchedule_EndlessNotificationsDoNotPreventFullFetches(t *testing.T) {
	t.Parallel()
	now, full := time.Now(), 0
	s := newTestSchedule(now)
	for end := now.Add(10 * testPoll); now.Before(end); now = now.Add(20 * time.Millisecond) {
		s.Notify()
		if !fetch(s, storeapi.Fetched{}, 0, now).Peek {
			full++
		}
	}
	want(t, "full fetches", full, 10)
}

func TestStream_IsReadOnlyAfterAFetchWithoutAGap(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := newTestSchedule(now)
	stream := s.Stream()
	stream.Switch(true, now)
	for _, gap := range []bool{true, false} {
		r := Result{Query: &storeapi.FetchQuery{}, Reply: &storeapi.Fetched{}, Sent: now, Version: s.Version()}
		stream.BeginFetch(r.Query, now)
		if gap {
			s.Note(RowsLeftBehind, now)
		}
		s.Fetched(r, now)
		want(t, "reads the stream", stream.BeginRead(nil, now), !gap)
	}
	want(t, "reads it when the excluded topics changed", stream.BeginRead([]string{"t"}, now), false)
}

func TestStream_AFailedFetchIsNoSweep(t *testing.T) {
	t.Parallel()
	began := time.Now()
	s, now := inStep(began), began.Add(time.Minute)
	s.Stream().BeginFetch(&storeapi.FetchQuery{}, now)
	s.Failed(now)
	s.Stream().Streamed(&storeapi.Tailed{}, 1, now)
	want(t, "the fetch is repeated at once", s.Stream().NextRead(true, now).Before(now), true)
}

func TestStream_AFullReadIsFollowedAtOnceDespiteLinger(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := inStep(now)
	for _, more := range []bool{true, false} {
		s.Stream().BeginRead(nil, now)
		s.Stream().Streamed(&storeapi.Tailed{Fetched: storeapi.Fetched{More: more}}, pace.FullRows, now)
		s.Notify()
		want(t, "the next read is due", s.Stream().NextRead(false, now).Equal(now), more)
	}
}
