package tail

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

var errDown = errors.New("the database is down")

// memory is a history whose clock, rows and failures the test controls.
type memory struct {
	now    time.Time
	rows   []operate.Event
	lastID int64
	// before runs ahead of each query, and may commit rows or make the query fail.
	before func() error
	reads  int
}

func newMemory() *memory {
	return &memory{now: time.Date(2026, 1, 31, 15, 4, 5, 5e8, time.UTC), before: func() error { return nil }}
}

// commit makes a row visible that was stamped some time ago, and returns its name.
func (m *memory) commit(ago time.Duration) string {
	m.lastID++
	m.rows = append(m.rows, operate.Event{Row: strconv.FormatInt(m.lastID, 10), Place: m.lastID, At: m.now.Add(-ago)})
	return m.rows[len(m.rows)-1].Row
}

func (m *memory) Now(context.Context) (time.Time, error) {
	err := m.before()
	return m.now, err
}

func (m *memory) Read(_ context.Context, since, until time.Time, cursor string) (page []operate.Event, next string, err error) {
	if err := m.before(); err != nil {
		return nil, "", err
	}
	m.reads++
	after, _ := strconv.ParseInt(cursor, 10, 64)
	for _, e := range m.rows {
		if e.Place > after && !e.At.Before(since) && (until.IsZero() || e.At.Before(until)) {
			if page = append(page, e); len(page) == 20 {
				return page, e.Row, nil
			}
		}
	}
	return page, "", nil
}

type tallied struct{ *memory }

func (m tallied) Tallies(_ context.Context, since time.Time) ([]Tally, error) {
	if err := m.before(); err != nil {
		return nil, err
	}
	bySecond := map[int64]Tally{}
	for _, e := range m.rows {
		if t := bySecond[e.At.Unix()]; !e.At.Before(since) {
			bySecond[e.At.Unix()] = Tally{Second: e.At.Unix(), Rows: t.Rows + 1, Checksum: t.Checksum + e.Place}
		}
	}
	return slices.SortedFunc(maps.Values(bySecond), func(a, b Tally) int { return cmp.Compare(a.Second, b.Second) }), nil
}

func counting(shown map[string]int) func(context.Context, operate.Event) error {
	return func(_ context.Context, e operate.Event) error { shown[e.Row]++; return nil }
}

func mustPoll(t *testing.T, f *Follower) {
	t.Helper()
	if _, err := f.Poll(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Rows commit late and between the queries of a poll, queries and the output fail, and the
// follower is suspended for longer than its window.
func TestFollower_ShowsEachDeliveryOnce(t *testing.T) {
	for seed := range uint64(40) {
		random, m := rand.New(rand.NewPCG(seed, 0)), newMemory()
		var history History = m
		if seed%2 == 0 {
			history = tallied{m}
		}
		start, want, shown, calm := m.now, map[string]int{}, map[string]int{}, false
		m.before = func() error {
			if calm {
				return nil
			}
			m.now = m.now.Add([]time.Duration{0, time.Millisecond, 200 * time.Millisecond, time.Second}[random.IntN(4)])
			if random.IntN(100) == 0 {
				m.now = m.now.Add(3 * Window)
			}
			for range random.IntN(3) {
				ago := []time.Duration{0, time.Second, 30 * time.Second, Window}[random.IntN(4)]
				if row := m.commit(ago); !m.now.Add(-ago).Before(start) {
					want[row] = 1
				}
			}
			if random.IntN(20) == 0 {
				return errDown
			}
			return nil
		}
		f := New(history, start, func(ctx context.Context, e operate.Event) error {
			if !calm && random.IntN(50) == 0 {
				return errDown
			}
			return counting(shown)(ctx, e)
		})
		for range 100 {
			if _, err := f.Poll(t.Context()); err != nil && !errors.Is(err, errDown) {
				t.Fatal(err)
			}
		}
		calm, m.now = true, m.now.Add(2*Window)
		if mustPoll(t, f); len(want) == 0 || !maps.Equal(shown, want) {
			t.Fatalf("seed %d: shown %v, want each of %d once", seed, shown, len(want))
		}
		if len(f.shown)+len(f.tallies) != 0 {
			t.Errorf("seed %d: %d seconds are remembered after the window has passed", seed, len(f.shown))
		}
	}
}

func TestFollower_ReadsOnlyWhatChanged(t *testing.T) {
	m, shown := newMemory(), map[string]int{}
	f := New(tallied{m}, m.now, counting(shown))
	m.commit(0)
	for range 10 {
		mustPoll(t, f)
		m.now = m.now.Add(time.Second)
	}
	if m.reads != 1 {
		t.Errorf("%d reads for one delivery", m.reads)
	}

	m.rows = nil // a replay removes the row while a late commit adds another to its second
	late := m.commit(10 * time.Second)
	m.now = m.now.Add(longestRest)
	if mustPoll(t, f); shown[late] != 1 {
		t.Errorf("shown %v", shown)
	}
}

func TestFollower_SurvivesAClockThatIsSetBack(t *testing.T) {
	m, shown := newMemory(), map[string]int{}
	f := New(tallied{m}, m.now, counting(shown))
	m.now = m.now.Add(time.Hour)
	first := m.commit(0)
	mustPoll(t, f)
	m.now = m.now.Add(-time.Minute)
	second := m.commit(0)
	if mustPoll(t, f); !maps.Equal(shown, map[string]int{first: 1, second: 1}) {
		t.Errorf("shown %v", shown)
	}
}

func TestFollower_ReportsAnOutageOnceAndGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, queries := newMemory(), 0
		m.before = func() error { return errDown }
		if err := New(m, m.now, nil).Run(t.Context(), nil); !errors.Is(err, errDown) {
			t.Fatalf("a failed first poll: %v", err)
		}
		m.before = func() error {
			if queries++; queries > 4 && queries < 9 {
				m.commit(0)
				return errDown
			}
			return nil
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var reports []error
		shown := map[string]int{}
		err := New(m, m.now, counting(shown)).Run(ctx, func(err error) { reports = append(reports, err) })
		if err != nil || !slices.Equal(reports, []error{errDown, nil}) || len(shown) != 4 {
			t.Errorf("error %v, reports %v, shown %v", err, reports, shown)
		}
	})
}
