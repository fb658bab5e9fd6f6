package storetest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// splitsAs splits rows of the topic t for the branch a, and checks their [outcomes].
func splitsAs(t testing.TB, s one, want string, rows ...storeapi.Row) {
	t.Helper()
	if results, err := s.Split(t.Context(), toAll(rows, "a")); err != nil || outcomes(results) != want {
		t.Fatalf("outcomes %q, want %q; %v", outcomes(results), want, err)
	}
}

// earlierRowsStopTheirKeys leaves a ready, a held and a blocked row out of a split. before runs
// when all rows are written, and gets the last id.
func earlierRowsStopTheirKeys(t *testing.T, d *desk, before func(storeapi.RowID)) {
	t.Helper()
	s := d.branched(t, "a")
	var rows []storeapi.Row
	for i, key := range []string{"k", "k", "retry", "blocked", "", "k", "retry", "blocked", "", "free", "k", "held", "held", "held", "free"} {
		rows = append(rows, event("t", key, i))
	}
	rows = d.write(t, append([]storeapi.Row{event("u", "free", 0)}, rows...)...)[1:]
	d.mark(t, rows[2], storeapi.HeldRetry, time.Hour)
	d.mark(t, rows[3], storeapi.HeldBlocked, 0)
	for _, row := range rows[11:14] {
		d.mark(t, row, storeapi.HeldBehind, 0)
	}
	before(rows[14].ID)
	splitsAs(t, s, "seeessese", rows[0], rows[5], rows[6], rows[7], rows[8], rows[9], rows[10], rows[11], rows[13])
	hasCopies(t, d.pending(t), "a", rows[0], rows[8], rows[9], rows[11])
	split(t, s, toAll([]storeapi.Row{rows[1], rows[5], rows[10], rows[12], rows[13]}, "a"))
	same(t, "left", ofTopic(d.pending(t), "t"), []storeapi.Row{rows[2], rows[3], rows[4], rows[6], rows[7], rows[14]})
}

var splitOrderCases = []testcase{
	{"an earlier row that the call lacks stops only its key", func(t *testing.T, d *desk) {
		earlierRowsStopTheirKeys(t, d, func(storeapi.RowID) {})
	}},
	{"floors hide no earlier row", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		earlierRowsStopTheirKeys(t, d, func(last storeapi.RowID) { d.fetch(t, RaiseFloors(t, store, q, last)) })
	}},
	{"an earlier row that comes later in the call stops its key", func(t *testing.T, d *desk) {
		s := d.branched(t, "a")
		rows := d.write(t, event("t", "k", 0), event("t", "k", 1), event("t", "k", 2), event("t", "", 3), event("t", "", 4))
		splitsAs(t, s, "seess", rows[0], rows[2], rows[1], rows[4], rows[3])
		hasCopies(t, d.pending(t), "a", rows[0], rows[4], rows[3])
	}},
	{"an earlier row stops its key if the call has only its id", func(t *testing.T, d *desk) {
		s := d.branched(t, "a")
		rows := d.write(t, events("t", "k", 2)...)
		former := rows[0]
		former.EventID = outbox.NewID()
		splitsAs(t, s, "se", former, rows[1])
		same(t, "pending", d.pending(t), rows)
	}},
	{"a scheduled row stops nothing", func(t *testing.T, d *desk) {
		s := d.branched(t, "a")
		later := event("t", "k", 0)
		later.Available = time.Now().Add(time.Hour)
		rows := d.write(t, later, event("t", "k", 1))
		split(t, s, toAll(rows[1:], "a"))
		hasCopies(t, d.pending(t), "a", rows[1])
	}},
}
