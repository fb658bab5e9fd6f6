package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/operate"
)

// The bounds of a reading.
const (
	// A kind's sample has its newest events of each state, up to this number and size.
	sampleEvents = 200
	sampleBytes  = 4 << 20
	// Once all samples together have reached either total, a kind gets only a lean sample of each state.
	totalEvents = 20_000
	totalBytes  = 64 << 20
	leanEvents  = 10
	leanBytes   = 80 << 10

	maxPayload = 1 << 20
	// maxObjects bounds the memory of a decoded payload, in which each object takes hundreds of bytes.
	maxObjects = 30_000
	// maxTopics keeps one type with countless topics from using up maxKinds.
	maxTopics = 500
	maxKinds  = 2000

	// maxListed is how many rows of each state are listed, without their payloads.
	maxListed = 100_000
	// maxSearched is the largest history in which the database passes over the kinds that have their
	// sample, of which it is told maxExcept. That takes one query over the whole table. The rows that it
	// passes over do not count toward maxListed, whereas in an adopted table every row counts.
	maxSearched = 2_000_000
	maxExcept   = 1000

	// One query reads the payloads of batchEvents, or about batchBytes. The listed sizes can be those of
	// a compressed column, and so a hundredth of what is loaded.
	batchEvents = 100
	batchBytes  = 256 << 10
)

// Source is the part of [operate.Reader] that a catalog needs.
type Source interface {
	OlderEvents(ctx context.Context, state operate.State, last *operate.Ref, except []operate.Kind) ([]operate.Event, bool, error)
	Contents(ctx context.Context, refs []operate.Ref) (map[operate.Ref]operate.Content, error)
	CountDelivered(ctx context.Context, limit int) (int64, error)
}

// Read samples the waiting, dead and delivered events of an outbox. A strict catalog reads them all.
func (c *Catalog) Read(ctx context.Context, source Source) error {
	r := reading{
		source: source, catalog: c, readsAll: c.mode == Strict,
		taken: map[identity]bool{}, known: map[Kind]bool{}, topics: map[string]int{},
	}
	// In this order, an event that a relay moves meanwhile is found in its next state.
	for _, state := range []operate.State{operate.Scheduled, operate.Pending, operate.Dead, operate.Delivered} {
		err := r.readState(ctx, state)
		if _, refused := errors.AsType[operate.Refusal](err); refused && state == operate.Delivered {
			r.catalog.note(err.Error()) // an adopted table need not keep its sent rows
		} else if err != nil {
			return err
		}
	}
	return nil
}

// identity is shared by an event's copies for branches, and by its replays. Writers can repeat an
// id, so the id alone would not do.
type identity struct {
	kind    Kind
	id      string
	created int64
}

func identityOf(k Kind, e operate.Event) identity {
	return identity{k, e.Identity, e.Created.UnixMicro()}
}

type amount struct{ events, bytes int64 }

func (a amount) plus(b amount) amount { return amount{a.events + b.events, a.bytes + b.bytes} }

// reading chooses the events of a catalog.
type reading struct {
	source   Source
	catalog  *Catalog
	readsAll bool
	taken    map[identity]bool
	known    map[Kind]bool
	// used is what each kind has taken from the present state, so that old dead or scheduled
	// events cannot crowd out the delivered ones.
	used  map[Kind]amount
	total amount
	// topics counts the kinds of each type.
	topics map[string]int
}

func (r *reading) readState(ctx context.Context, state operate.State) error {
	r.used = map[Kind]amount{}
	var last *operate.Ref
	var except []operate.Kind
	excepted := map[operate.Kind]bool{}
	searchable := false
	for listed := 0; r.readsAll || listed < maxListed; {
		page, more, err := r.source.OlderEvents(ctx, state, last, except)
		if err != nil {
			return err
		}
		if err := r.readPage(ctx, page); err != nil || !more {
			return err
		}
		if last == nil && state == operate.Delivered {
			rows, err := r.source.CountDelivered(ctx, maxSearched+1)
			if err != nil {
				return err
			}
			searchable = rows <= maxSearched
		}
		for _, e := range page {
			if !searchable || len(except) == maxExcept {
				break
			}
			if stored := e.Kind(); !excepted[stored] && r.full(kindOf(e)) {
				excepted[stored] = true
				except = append(except, stored)
			}
		}
		listed += len(page)
		last = &page[len(page)-1].Ref
	}
	r.catalog.note(fmt.Sprintf("the search stopped after %d %s events, so a type that only older events have is missing", maxListed, state))
	return nil
}

// chosen is an event of the sample whose payload is yet to be read.
type chosen struct {
	operate.Event
	kind Kind
}

func (r *reading) readPage(ctx context.Context, page []operate.Event) error {
	var batch []chosen
	var size int64
	for _, e := range page {
		k := r.catalog.kindOf(e)
		if !r.wants(k, e) {
			continue
		}
		r.taken[identityOf(k, e)] = true
		if e.Bytes > maxPayload && !r.readsAll {
			r.count(k, amount{events: 1})
			r.catalog.sampleOf(k).forms[formUnread]++
			continue
		}
		r.count(k, amount{1, e.Bytes})
		batch = append(batch, chosen{e, k})
		size += e.Bytes
		if len(batch) < batchEvents && size < batchBytes {
			continue
		}
		if err := r.readPayloads(ctx, batch); err != nil {
			return err
		}
		batch, size = batch[:0], 0
	}
	return r.readPayloads(ctx, batch)
}

func (r *reading) readPayloads(ctx context.Context, batch []chosen) error {
	refs := make([]operate.Ref, len(batch))
	for i, e := range batch {
		refs[i] = e.Ref
	}
	contents, err := r.source.Contents(ctx, refs)
	if err != nil {
		return err
	}
	for _, e := range batch {
		if content, found := contents[e.Ref]; found {
			r.count(e.kind, amount{bytes: int64(len(content.Payload)) - e.Bytes})
			r.catalog.add(e.kind, e.Key, content)
			continue
		}
		// The event has moved on, and may be listed again.
		delete(r.taken, identityOf(e.kind, e.Event))
		r.count(e.kind, amount{-1, -e.Bytes})
	}
	return nil
}

// wants reports whether an event belongs in the sample, and notes what the catalog will lack.
func (r *reading) wants(k Kind, e operate.Event) bool {
	switch {
	case e.Omitted:
		r.catalog.note(`some events are left out because their payloads were erased, or not kept under "history: head"`)
		return false
	case e.State == operate.Dead && e.Ref.State == operate.Delivered: // an adopted row that has a dead letter
		return false
	case r.taken[identityOf(k, e)]:
		return false
	case r.full(k):
		r.catalog.note("the sample has only the newest events of the frequent types")
		return false
	case r.known[k], r.readsAll:
	case len(r.known) == maxKinds || r.topics[k.Type] == maxTopics:
		r.catalog.note(fmt.Sprintf("some events are left out because there are over %d kinds, or %d of one type", maxKinds, maxTopics))
		return false
	}
	return true
}

func (r *reading) full(k Kind) bool {
	if r.readsAll {
		return false
	}
	limit := amount{sampleEvents, sampleBytes}
	if r.total.events >= totalEvents || r.total.bytes >= totalBytes {
		limit = amount{leanEvents, leanBytes}
	}
	return r.used[k].events >= limit.events || r.used[k].bytes >= limit.bytes
}

func (r *reading) count(k Kind, more amount) {
	if !r.known[k] {
		r.known[k] = true
		r.topics[k.Type]++
	}
	r.used[k] = r.used[k].plus(more)
	r.total = r.total.plus(more)
}
