// Package horizon proves that no transaction can still commit a row at or below an id, and
// checks that the proof still holds. A store needs both before a read may skip low ids. The
// package holds the rules, and the store supplies the statements.
//
// # The proof
//
// An id is drawn at the insert and becomes visible at the commit. The store reads the last id
// that was drawn, and then lists the open transactions that write the table. Once all of those
// have ended, every id up to that one is decided. Nothing waits: each call of [Proof.Advance]
// looks at which writers are left.
//
// The id comes from the sequence and not from the table, where an import may have put a row
// far above the ids that writers draw.
//
// The package mongodb shares only [Floors].
//
// # The check
//
// The proof assumes that ids only rise. Each read that relies on a [Horizon] therefore ends
// with an [Observation], and counts only if [Proof.Check] accepts it:
//
//	restore, TRUNCATE, table swap, altered sequence   the table's identity differs
//	sequence set back                                 it is below the horizon
//	sequence set back, and past the horizon again     a new event lies just below the horizon
//
// A row that is inserted with an explicit id far below the horizon changes none of these. The
// reader must look below the horizon now and then.
package horizon

import (
	"sync"

	"github.com/postrider/postrider/outbox"
)

// EdgeIDs is the number of ids, up to and including a horizon, whose rows are observed.
const EdgeIDs = 256

// Observation is the state of a table and its sequence.
type Observation struct {
	// Table changes whenever the table or its sequence is replaced or altered.
	Table string
	// Drawn is the last id that was drawn. It is 0 if that is unknown, or if ids are not
	// drawn in ascending order.
	Drawn int64
	// Edge holds the events among the last [EdgeIDs] ids of a horizon.
	Edge map[outbox.ID]bool
	// Clock is the server's time, in a unit of the store's choice. It is optional.
	Clock int64
}

// Horizon is an id at or below which no row can still appear.
type Horizon struct {
	// ID is 0 if nothing is proven.
	ID int64
	// Epoch rises when a horizon is revoked. What was derived from another epoch is invalid.
	Epoch uint64
	// Clock is that of the observation of ID. All who were writing the table then have ended.
	Clock int64

	table string
	edge  map[outbox.ID]bool
}

// reachedBy reports whether the table is the same, and its sequence has not gone back.
func (h Horizon) reachedBy(o Observation) bool { return o.Table == h.table && o.Drawn >= h.ID }

func (h Horizon) holds(o Observation) bool {
	for event := range o.Edge {
		if !h.edge[event] {
			return false
		}
	}
	return h.reachedBy(o)
}

// Proof raises the horizon of one table. The zero value is ready, and safe for concurrent use.
type Proof struct {
	mu        sync.Mutex
	current   Horizon
	candidate Horizon
	awaited   []string // the writers that may still commit an id up to the candidate
}

// Current returns the last horizon that was accepted and not revoked.
func (p *Proof) Current() Horizon {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}

// Advance takes an observation, and the writers that were listed after it. If that completes
// a proof, it returns a horizon for [Proof.Accept], and begins the next proof.
func (p *Proof) Advance(o Observation, writers []string) (h Horizon, proven bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := Horizon{ID: o.Drawn, Epoch: p.current.Epoch, Clock: o.Clock, table: o.Table}
	if p.candidate.ID <= 0 || !p.candidate.reachedBy(o) || len(writers) == 0 {
		p.candidate, p.awaited = next, writers
	}
	if p.awaited = StillOpen(p.awaited, writers); len(p.awaited) > 0 || p.candidate.ID <= 0 {
		return Horizon{}, false
	}
	h, p.candidate, p.awaited = p.candidate, next, writers
	return h, true
}

// Accept makes a proven horizon the current one, unless it is already invalid. o is an
// observation of its edge, made after the proof and before anything was derived from it. The
// caller first checks the current horizon, because the new one will also vouch for that.
func (p *Proof) Accept(h Horizon, o Observation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.Epoch != p.current.Epoch || !h.reachedBy(o) {
		return false
	}
	h.edge = o.Edge
	p.current = h
	return true
}

// Check reports whether a horizon still holds, and revokes it otherwise. o is an observation
// of its edge, no older than the read that relies on it.
func (p *Proof) Check(h Horizon, o Observation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.Epoch == p.current.Epoch && !h.holds(o) {
		p.revoke()
	}
	return h.Epoch == p.current.Epoch
}

// Revoke discards all that was proven, as is needed on another server.
func (p *Proof) Revoke() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current.ID > 0 || p.candidate.ID > 0 {
		p.revoke()
	}
}

func (p *Proof) revoke() {
	p.current, p.candidate, p.awaited = Horizon{Epoch: p.current.Epoch + 1}, Horizon{}, nil
}
