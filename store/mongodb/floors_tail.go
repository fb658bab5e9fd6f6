package mongodb

import (
	"cmp"
	"context"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/horizon"
)

// tailFloors is [floorWatch] for a relay that tails: the tail's stream keeps the floors valid. It
// is safe for concurrent use, with one search at a time.
//
// The stream does not wait for a search. So a search starts from the floors as they are at its
// beginning, and its result is lowered by all changes that were applied since. An event that is
// ready afterwards either was so at that beginning, or has become so by one of those changes.
type tailFloors struct {
	mu       sync.Mutex
	proof    floorProof     // its floors are nil if there are none
	applied  bson.Timestamp // of the last change
	advanced chan struct{}  // closed when the proof changes; nil while nobody waits

	// These describe the changes since the last search began.
	lowest storeapi.RowID // of the events that have become ready; zero if none has
	lost   bool           // the place of such an event is unknown
}

func (f *tailFloors) latest() floorProof {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.proof
}

// apply takes a batch. reached is the time up to which the stream is complete with it, or zero.
func (f *tailFloors) apply(changes []change, reached bson.Timestamp) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		f.applied = c.at
		switch id, readies := c.readies(); {
		case !readies:
		case id == storeapi.RowID{}:
			f.proof.floors, f.lost = nil, true
		default:
			f.proof.lowerTo(id)
			f.lowest.Lo = min(cmp.Or(f.lowest.Lo, id.Lo), id.Lo)
		}
	}
	if reached.After(f.proof.reached) {
		f.proof.reached = reached
	}
	f.wake()
}

func (f *tailFloors) wake() {
	if f.advanced != nil {
		close(f.advanced)
		f.advanced = nil
	}
}

// end gives up the floors, and those of a search that is running.
func (f *tailFloors) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.proof.floors, f.lost = nil, true
	f.wake()
}

// await returns floors that hold in a snapshot, or nil. It gives them up if the stream is late.
func (f *tailFloors) await(ctx context.Context, snapshot bson.Timestamp) *horizon.Floors {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	for {
		proof, advanced := f.watch()
		if proof.floors == nil || !proof.reached.Before(snapshot) {
			return proof.at(snapshot)
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			f.end()
			return nil
		}
	}
}

func (f *tailFloors) watch() (floorProof, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.advanced == nil {
		f.advanced = make(chan struct{})
	}
	return f.proof, f.advanced
}

// renew finds new floors. It searches from scratch only if there are none, because the stream has
// missed no change since the first.
func (f *tailFloors) renew(ctx context.Context, db *mongobase.DB) (*horizon.Floors, error) {
	old, applied := f.beginSearch()
	found, at, err := searchFloors(ctx, db, func(_ context.Context, snapshot bson.Timestamp) (*horizon.Floors, bson.Timestamp) {
		return old.floors, cmp.Or(old.since, snapshot)
	})
	if err == nil && at.Before(applied) { // a new primary does not know yet what is committed
		err = errNoFloors
	}
	if err != nil {
		f.end()
		return nil, err
	}
	f.endSearch(found, at)
	return found, nil
}

func (f *tailFloors) beginSearch() (old floorProof, applied bson.Timestamp) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lowest, f.lost = storeapi.RowID{}, false
	return f.proof, f.applied
}

func (f *tailFloors) endSearch(found *horizon.Floors, at bson.Timestamp) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lost {
		return
	}
	if f.proof.floors, f.proof.since = found, at; f.lowest != (storeapi.RowID{}) {
		f.proof.lowerTo(f.lowest)
	}
}
