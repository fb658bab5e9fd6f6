package memory

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// stream is one Tail that is under way. The database's lock guards it.
type stream struct {
	listener
	store   *Store
	room    int64
	entries []entry
	gap     bool
	missed  []*Tx // whose rows it lacks
}

// entry is a row in the log.
type entry struct {
	record
	tx *Tx
}

// Tail implements [storeapi.Tailer].
func (s *Store) Tail(ctx context.Context, t storeapi.Tail) error {
	st := &stream{listener: listener{t.Ring, make(chan struct{})}, store: s, room: t.Bytes, gap: true}
	defer func() {
		s.Database.mu.Lock()
		defer s.Database.mu.Unlock()
		delete(s.streams, st)
	}()
	err := exec(ctx, s, "Tail", func() error {
		s.streams[st] = struct{}{}
		for tx := range s.open {
			if tx.logged {
				st.missed = append(st.missed, tx)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.Started(st)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-st.lost:
		return errors.New("memory store: tailing connection lost")
	}
}

// Log writes the commit into the log and leaves the events invisible until Commit, as
// a server does that waits for a synchronous standby. Only Commit may follow.
func (tx *Tx) Log() {
	tx.d.mu.Lock()
	defer tx.d.mu.Unlock()
	tx.d.log(tx)
}

func (d *Database) log(tx *Tx) {
	if tx.logged || len(tx.rows) == 0 {
		return
	}
	tx.logged = true
	for st := range d.streams {
		for _, r := range tx.rows {
			st.entries = append(st.entries, entry{record{Row: r.copy()}, tx})
			st.room -= r.size()
		}
		if st.room < 0 {
			st.overflow()
		}
		st.ring()
	}
}

// logAbove logs the rows above an id, which a statement has just given their places.
func (d *Database) logAbove(id int64) {
	i, _ := slices.BinarySearchFunc(d.tables.rows, storeapi.IntID(id+1), byID)
	d.log(&Tx{rows: d.tables.rows[i:]})
}

// Overflow makes every stream drop its rows, as one does that is full.
func (d *Database) Overflow() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for st := range d.streams {
		st.overflow()
	}
}

func (st *stream) overflow() {
	for _, e := range st.entries {
		st.missed = append(st.missed, e.tx)
		st.room += e.size()
	}
	st.entries, st.gap, st.missed = nil, true, slices.DeleteFunc(st.missed, st.store.visible)
}

func (d *Database) visible(tx *Tx) bool {
	_, open := d.open[tx]
	return !open
}

// Next implements [storeapi.Stream].
func (st *stream) Next(ctx context.Context, q storeapi.StreamQuery) (storeapi.Tailed, error) {
	return call(ctx, st.store, "Next", func() (storeapi.Tailed, error) { return st.next(q), nil })
}

func (st *stream) next(q storeapi.StreamQuery) (out storeapi.Tailed) {
	d := st.store.Database
	if st.gap {
		st.missed = slices.DeleteFunc(st.missed, d.visible)
		st.gap = len(st.missed) > 0
		return storeapi.Tailed{Gap: true, Waiting: st.gap}
	}
	if len(st.entries) == 0 {
		return out
	}
	out.Now, out.Paused = time.Now(), d.tables.told(q.WithoutRecords)
	heads, taken := d.tables.heads(), 0
	st.entries = slices.DeleteFunc(st.entries, func(e entry) bool {
		if !d.visible(e.tx) {
			out.Waiting = true
			return false
		}
		if q.Bytes -= e.size(); taken > 0 && (taken >= q.Rows || q.Bytes < 0) {
			out.More = true
			return false
		}
		taken++
		st.room += e.size()
		switch r := d.tables.find(e.Ref); {
		case r == nil || r.held != "":
		case r.scheduled():
			out.Next = sooner(out.Next, max(r.Available.Sub(out.Now), 1))
		case heads[r.Key] != nil:
			out.Closed = append(out.Closed, storeapi.Row{Ref: e.Ref, Key: e.Key})
		default:
			e.Attempts, e.LastError, e.Failures = r.Attempts, r.LastError, r.Failures
			out.Rows = append(out.Rows, e.Row)
		}
		return true
	})
	return out
}
