package postgres

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/relay"
)

// # Proving a floor
//
// An id is drawn while its statement runs, and a statement that writes the
// outbox holds a ROW EXCLUSIVE lock on it from before its first row until its
// transaction ends. So the transactions that may still commit an id up to the
// highest one seen are among those that hold that lock now; once each of them
// has ended, all those ids are decided, and what is not visible then never will
// be. Neither xmin nor a row's xid would do: an id is drawn before its
// transaction has an xid.
//
// The highest id is read before the locks are looked at, or a transaction that drew
// a lower one could end in between.
//
// A proof takes as long as the longest of those transactions. Nobody waits: each
// call looks again at who is left.
type proof struct {
	mu      sync.Mutex
	seen    int64
	writers map[string]bool // virtual transactions that were writing then
}

// Floors implements relay.Floorer.
func (s *Store) Floors(ctx context.Context, q relay.FloorQuery) (map[string]relay.RowID, relay.RowID, error) {
	open := s.opened.Load()
	if open == nil {
		return nil, relay.RowID{}, errNotOpen
	}
	if open.cached {
		return nil, relay.RowID{}, nil
	}
	seen, writers := q.Seen.Int(), map[string]bool{}
	highest := statement{sql: s.sql.highest, params: []param{int8Param(seen)}, row: func(v [][]byte) error {
		seen = max(seen, int8Value(v[0]))
		return nil
	}}
	look := statement{sql: s.sql.writers, row: func(v [][]byte) error {
		writers[string(v[0])] = true
		return nil
	}}
	if err := s.run(ctx, fetchSettings, highest, look); err != nil {
		return nil, relay.RowID{}, wrap("floors", err)
	}
	upTo, proven := s.proof.decide(seen, writers)
	if !proven {
		return nil, relay.RowID{}, nil
	}
	floors := map[string]relay.RowID{}
	read := statement{sql: s.sql.floors, params: floorParams(q, upTo), row: func(v [][]byte) error {
		floors[string(v[0])] = relay.IntID(int8Value(v[1]))
		return nil
	}}
	if err := s.run(ctx, rangeSettings, read); err != nil {
		return nil, relay.RowID{}, wrap("floors", err)
	}
	return floors, relay.IntID(upTo), nil
}

func floorParams(q relay.FloorQuery, upTo int64) []param {
	lanes := param{pgtype.ByteaOID, nil}
	if q.Lanes != nil {
		lanes = byteaParam(laneBits(*q.Lanes))
	}
	topics := slices.Collect(maps.Keys(q.Floors))
	return []param{
		int8Param(upTo), lanes, texts(topics),
		int8Array(len(topics), func(i int) int64 { return q.Floors[topics[i]].Int() }), int8Param(q.High.Int()),
	}
}

// forget begins anew: another server may give ids again that are decided on the
// one before.
func (p *proof) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen, p.writers = 0, nil
}

// decide takes in who writes now. It returns the id up to which all is decided,
// if that is proven, and then begins the next proof.
func (p *proof) decide(seen int64, writers map[string]bool) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writers == nil || seen < p.seen { // the first, or another server's ids
		p.seen, p.writers = seen, writers
	} else {
		maps.DeleteFunc(p.writers, func(tx string, _ bool) bool { return !writers[tx] })
		for tx := range writers {
			if strings.HasPrefix(tx, "-1/") { // a prepared one, which had another name before a restart
				p.writers[tx] = true
			}
		}
	}
	if len(p.writers) > 0 {
		return 0, false
	}
	upTo := p.seen
	p.seen, p.writers = seen, writers
	return upTo, true
}
