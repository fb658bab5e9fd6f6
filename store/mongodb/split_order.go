package mongodb

import (
	"context"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/horizon"
)

// checkOrder fails if a row of a part is behind an earlier one. The transaction has deleted the
// rows of the part, so it finds only others.
func (sp splitter) checkOrder(ctx context.Context, fl *floorer, part branches.Part) error {
	of := branches.KeysOf(part.Rows)
	if len(of.Keys) == 0 {
		return nil
	}
	keys, earlier := ordered(of.Keys), branches.Earlier{}
	first, err := sp.firstReady(ctx, fl, keys, of.Highest)
	if err != nil {
		return err
	}
	for k, id := range first {
		earlier.Note(k, id.Int())
	}
	held, err := firstHeld(ctx, sp.db, keys, 1)
	if err != nil {
		return err
	}
	for k, events := range held {
		earlier.Note(k, events[0].ID.Int())
	}
	return earlier.Check(part.Rows)
}

// firstReady is [firstReady] in the transaction. A quiet tail takes up to [tailWait] to prove its
// floors, so the search does without them while that is cheap.
func (sp splitter) firstReady(ctx context.Context, fl *floorer, keys []storeapi.Key, highest storeapi.RowID) (map[storeapi.Key]storeapi.RowID, error) {
	if began := time.Now(); fl.tailed(sp.db) != nil && fl.wanted.Load() && fl.splits.allows(began) {
		defer func() { fl.splits.spend(began, time.Since(began)) }()
		return firstReady(ctx, sp.db, nil, keys, highest)
	}
	floors, err := sp.floors(ctx, fl)
	if err != nil {
		return nil, err
	}
	return firstReady(ctx, sp.db, floors, keys, highest)
}

// floors returns floors for the transaction while fetches use some, and otherwise nil.
//
// The server does not tell the time of a transaction's snapshot, but that of its last reply is no
// earlier. Floors that hold then hide only rows which have left since. If a split has taken
// those, their copies have their places already.
func (sp splitter) floors(ctx context.Context, fl *floorer) (*horizon.Floors, error) {
	replied := mongo.SessionFromContext(ctx).OperationTime()
	if replied == nil || !fl.wanted.Load() {
		return nil, nil //nolint:nilnil // no floors
	}
	// A stream has only what a majority has, and the transaction's heartbeat has not waited for
	// one. A write that changes nothing waits for all earlier ones.
	if _, err := sp.db.Session.DeleteOne(mongoapp.Outside(ctx), bson.M{"_id": bson.M{"$in": bson.A{}}}); err != nil {
		return nil, err
	}
	return fl.upTo(ctx, sp.db, *replied), nil
}

const (
	// searchRest is how many times its duration a search takes from a [searchBudget].
	searchRest = 25
	// searchSavings is how much unused time that budget keeps, for events that arrive close together.
	searchSavings = time.Second
)

// searchBudget limits the searches that forgo floors to a share of the time. It is safe for
// concurrent use.
type searchBudget struct {
	mu    sync.Mutex
	spent time.Time // the time up to which the budget is used
}

func (b *searchBudget) allows(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.spent.After(now)
}

func (b *searchBudget) spend(began time.Time, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if oldest := began.Add(-searchSavings); b.spent.Before(oldest) {
		b.spent = oldest
	}
	b.spent = b.spent.Add(searchRest * took)
}
