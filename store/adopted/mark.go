package adopted

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/limits"
)

// mark writes what a row's own table has no columns for into ours, and what it has
// into both: ours is what the relay goes by, theirs is for the team.
func (w *settling) mark(ctx context.Context) error {
	var changed []*state
	for _, m := range w.batch.Marks {
		r := w.find(m.Ref)
		if r == nil || r.held == heldSent {
			w.missed++
			continue
		}
		if m.Held == relay.HeldBehind && r.held != "" {
			continue // a late mark must not free a blocked row
		}
		if m.Held != "" {
			r.held, r.retryAt = m.Held, 0
		}
		if m.Held == relay.HeldRetry {
			r.retryAt = w.now.Add(max(m.After, 0)).UnixMicro()
		}
		if !m.Keep {
			r.Attempts, r.LastError = saturate(m.Attempts, math.MaxInt32), w.clean(m.Error, 1000)
		}
		changed = append(changed, r)
		if m.Held == relay.HeldBehind {
			continue
		}
		again := w.now
		if r.retryAt > 0 {
			again = time.UnixMicro(r.retryAt)
		}
		if err := w.tell(ctx, r, again); err != nil {
			return err
		}
	}
	return w.keep(ctx, changed)
}

// tell writes into the team's own columns. That one of them refuses it hurts nobody, and
// neither does leaving out a row that the UPDATE would load into too little memory.
func (w *settling) tell(ctx context.Context, r *state, again time.Time) error {
	st := w.update(w.now).failed(again, r.Attempts, r.LastError)
	if st == nil || w.s.d.inProcess && max(r.size, r.Unloaded) > limits.Rewritable(ctx) {
		return nil
	}
	st.add(" AND ", w.id.among(st, []relay.Ref{r.Ref}))
	do := func() error {
		_, err := w.tx.ExecContext(ctx, st.String(), st.args...)
		return err
	}
	if !w.careful && !w.claimed {
		return do()
	}
	if err := w.attempt(ctx, do); !w.refuses(err) {
		return err
	}
	return nil
}

// saturate keeps a counter inside its column: one row at the limit must not fail the
// batch.
func saturate(n int, largest int64) int { return int(min(int64(max(n, 0)), largest)) }

// clean makes an error's text one that no database refuses: one that is not in UTF-8 gets
// ASCII.
func (sh *shape) clean(text string, limit int) string {
	text = relay.CleanText(text, limit)
	if !sh.s.d.serverEncoding || sh.t.lanes {
		return text
	}
	return strings.Map(func(r rune) rune {
		if r > 126 {
			return '?'
		}
		return r
	}, text)
}

var (
	holdKey     = []string{"source", "id"}
	holdColumns = []string{"guard", "topic", "key", "lane", "place", "held", "retry_at", "attempts", "last_error", "generation"}
)

// keepRows is how many rows one statement writes: databases limit parameters.
const keepRows = 100

// keep writes rows into our table.
func (w *settling) keep(ctx context.Context, rows []*state) error {
	for len(rows) > 0 {
		n := min(len(rows), keepRows)
		st := &stmt{d: w.s.d}
		st.add("INSERT INTO ", w.hold, " (source, id")
		for _, c := range holdColumns {
			st.add(", ", w.s.d.Quote(c))
		}
		st.add(") VALUES ")
		for i, r := range rows[:n] {
			if i > 0 {
				st.add(", ")
			}
			st.add("(", w.s.d.Literal(w.s.source))
			for _, v := range []any{
				r.raw, r.guard, r.Topic, r.Key.Key, int(relay.LaneOf(r.Key.Key, r.EventID)), r.place,
				orNull(string(r.held)), orNull(r.retryAt), r.Attempts, orNull(r.LastError), r.Generation,
			} {
				st.add(", ", st.arg(v))
			}
			st.add(")")
		}
		st.add(w.s.d.Upsert(holdKey, holdColumns))
		if _, err := w.tx.ExecContext(ctx, st.String(), st.args...); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

func orNull[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}

// forget removes rows from our table, by their ids there.
func (sh *shape) forget(ctx context.Context, q querier, ids []string) error {
	for len(ids) > 0 {
		n := min(len(ids), keepRows)
		st := (&stmt{d: sh.s.d}).add("DELETE FROM ", sh.hold, " WHERE source = ", sh.s.d.Literal(sh.s.source), " AND id IN (")
		for i, id := range ids[:n] {
			if i > 0 {
				st.add(", ")
			}
			st.add(st.arg(id))
		}
		if _, err := q.ExecContext(ctx, st.add(")").String(), st.args...); err != nil {
			return err
		}
		ids = ids[n:]
	}
	return nil
}
