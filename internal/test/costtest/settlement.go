package costtest

import (
	"database/sql"
	"fmt"
	"math"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// These are the sizes before they grow by factor.
const (
	openMarks  = 100
	behindRows = 20
	busyKeys   = 2
)

// MarkBehindSQL returns an [Outbox].MarkBehind.
func MarkBehindSQL(db *sql.DB, dialect outbox.Dialect, names outbox.Names) func(testing.TB, []storeapi.Row) func() {
	return func(t testing.TB, rows []storeapi.Row) func() {
		t.Helper()
		tx, err := db.BeginTx(t.Context(), nil)
		testutil.Must(t, err)
		update := fmt.Sprintf("UPDATE {{outbox}} SET held = 'behind' WHERE id BETWEEN %d AND %d", rows[0].ID.Int(), rows[len(rows)-1].ID.Int())
		_, err = tx.ExecContext(t.Context(), names.WithDefaults(dialect).Expand(dialect, update))
		testutil.Must(t, err)
		return func() { testutil.Must(t, tx.Rollback()) }
	}
}

// RunOpenSettlement is the case of [Run] in which a settlement has marked the first rows of busy keys
// and has not committed. A fetch may pass those marks, but not once for each of its rows.
func RunOpenSettlement(t *testing.T, o Outbox) {
	o.Write(t, []outbox.Event{{Topic: workTopic, Key: "failing", Payload: []byte("1")}})
	o.settle(t, retrying(o.ready(t, 1))) // a store may look up no key while nothing is held
	small, large := o.fetchBesideMarks(t, 1), o.fetchBesideMarks(t, factor)
	for call, work := range large {
		counts := fmt.Sprintf("%s: rows or pages %d to %d", call, small[call], work)
		if work > 2*factor*small[call] {
			t.Errorf("%s; GROWS WITH ROWS TIMES MARKS", counts)
		} else {
			t.Log(counts)
		}
	}
}

// fetchBesideMarks returns the rows or the pages of each kind of fetch, whichever are more.
func (o Outbox) fetchBesideMarks(t *testing.T, size int) map[string]int64 {
	events := make([]outbox.Event, size*(openMarks+behindRows))
	for i := range events {
		events[i] = outbox.Event{Topic: workTopic, Key: fmt.Sprint("busy-", size, "-", i%busyKeys), Payload: []byte("1")}
	}
	o.Write(t, events)
	o.fetch(t, storeapi.FetchQuery{Rows: len(events)}) // a store may limit its first read of a topic
	rows := o.ready(t, len(events))
	marked := rows[:size*openMarks]
	var skip []storeapi.RowID
	for _, r := range marked {
		skip = append(skip, r.ID)
	}
	defer o.settle(t, delivered(rows))
	defer o.MarkBehind(t, marked)()

	work := map[string]int64{}
	for call, q := range map[string]storeapi.FetchQuery{
		"Fetch":                 {},
		"Fetch peek":            {Peek: true},
		"Fetch without a topic": {Without: []string{backlogTopic}},
	} {
		q.Rows, q.Bytes, q.Skip = 2*size*behindRows, 64<<20, skip
		work[call] = math.MaxInt64
		for range repeats { // the server's background work only adds to the counts
			cost := o.Meter(t, func() {
				f, err := o.Store.Fetch(t.Context(), q)
				if err != nil || len(f.Rows) != size*behindRows {
					t.Fatalf("%s: %d rows of %d, %v", call, len(f.Rows), size*behindRows, err)
				}
			})
			work[call] = min(work[call], max(cost.Rows, cost.Pages))
		}
	}
	return work
}
