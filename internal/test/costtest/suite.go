package costtest

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Outbox is a new, empty outbox.
type Outbox struct {
	// Store is open. Meter counts what it and Backend do.
	Store   storeapi.Store
	Backend operate.Backend
	Meter   Meter
	// Write commits events.
	Write func(t testing.TB, events []outbox.Event)
	// MarkBehind holds the given rows as a settlement does, in a transaction that it leaves open until
	// the caller rolls it back. The rows have consecutive ids.
	MarkBehind func(t testing.TB, rows []storeapi.Row) (rollback func())
	// Analyze, if set, is called after the tables have grown.
	Analyze func(t testing.TB)
}

// WriteSQL returns an [Outbox].Write.
func WriteSQL(db *sql.DB, dialect outbox.Dialect, names outbox.Names) func(testing.TB, []outbox.Event) {
	return func(t testing.TB, events []outbox.Event) {
		t.Helper()
		writer, err := outbox.NewWriter(dialect, outbox.Config{Names: names})
		testutil.Must(t, err)
		tx, err := db.BeginTx(t.Context(), nil)
		testutil.Must(t, err)
		testutil.Must(t, writer.Write(t.Context(), tx, events...))
		testutil.Must(t, tx.Commit())
	}
}

// Count is a set of the counts of a [Cost].
type Count int

// The counts.
const (
	Trips Count = 1 << iota
	Rows
	Bytes
)

// Exception lets counts of some calls grow in proportion to something, but no faster.
type Exception struct {
	Calls  []string
	Counts Count
	With   Growth
	// ExtraRows is a bounded number of rows that the calls may examine besides.
	ExtraRows int64
	Reason    string
}

// Run runs the suite. The exceptions are those of this store alone.
func Run(t *testing.T, open func(t *testing.T) Outbox, exceptions ...Exception) {
	exceptions = slices.Concat(exceptions, commonExceptions)
	for _, g := range growths {
		t.Run(g.name, func(t *testing.T) {
			if g.growth != resting {
				tier.Full(t)
			}
			compare(t, open(t), g.growth, exceptions)
		})
	}
	t.Run("open settlement", func(t *testing.T) { RunOpenSettlement(t, open(t)) })
}

// repeats is how often the script is played again while a count looks too high. The lowest count
// stands, because a call may have been the first on its connection, and have prepared its statements.
const repeats = 3

func compare(t *testing.T, o Outbox, g Growth, exceptions []Exception) {
	o.grow(t, g, 0, 1)
	small := map[string]Cost{}
	for _, m := range play(t, o, g, 1) {
		small[m.call] = m.Cost
	}
	if small["Settle"].Rows == 0 {
		t.Fatal("the meter counts no rows")
	}
	grows := func(m measurement) bool {
		counts, extraRows := mayGrow(m.call, g, exceptions)
		m.Rows -= extraRows
		return excess(small[m.call], m.Cost, counts) != 0
	}
	o.grow(t, g, 1, factor)
	large := play(t, o, g, factor)
	for n := 0; n < repeats && slices.ContainsFunc(large, grows); n++ {
		for i, again := range play(t, o, g, factor) {
			m := &large[i]
			m.Trips, m.Rows, m.Bytes = min(m.Trips, again.Trips), min(m.Rows, again.Rows), min(m.Bytes, again.Bytes)
		}
	}
	for _, b := range large {
		a := small[b.call]
		counts := fmt.Sprintf("%s: trips %d to %d, rows %d to %d, bytes %d to %d", b.call, a.Trips, b.Trips, a.Rows, b.Rows, a.Bytes, b.Bytes)
		if grows(b) {
			t.Errorf("%s; GROWS WITHOUT A REASON; %s", counts, b.Worst)
		} else {
			t.Log(counts)
		}
	}
}

func mayGrow(call string, g Growth, exceptions []Exception) (counts Count, extraRows int64) {
	if g&(BatchEvents|BatchTopics) != 0 {
		counts = Rows | Bytes // the work itself has grown
	}
	for _, e := range exceptions {
		if e.With&g != 0 && e.Reason != "" && slices.Contains(e.Calls, call) {
			counts |= e.Counts
			extraRows += e.ExtraRows
		}
	}
	return counts, extraRows
}

// excess returns the counts that have grown too much. Any count may double, as when an index gains a
// level, and has a margin for accidents such as a new connection.
func excess(small, large Cost, proportional Count) (counts Count) {
	check := func(count Count, small, large, margin int64) {
		limit := 2*small + margin
		if proportional&count != 0 {
			limit *= factor
		}
		if large > limit {
			counts |= count
		}
	}
	if proportional&Rows != 0 {
		small.Rows = max(small.Rows, otherRows) // the small table may have had another plan
	}
	check(Trips, small.Trips, large.Trips, 8)
	check(Rows, small.Rows, large.Rows, 50)
	check(Bytes, small.Bytes, large.Bytes, 4<<10)
	return counts
}
