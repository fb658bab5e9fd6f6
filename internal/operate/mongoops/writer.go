package mongoops

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
)

// writer implements [operate.Writer].
type writer backend

// longestWrite bounds a transaction with its repetitions.
const longestWrite = 5 * time.Minute

// write runs f in a transaction, and again after a conflict. An error of f's own is returned as it is.
func (w writer) write(ctx context.Context, f func(context.Context, transaction) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), longestWrite)
	defer cancel()
	err := w.source(ctx, func(ctx context.Context, db *mongobase.DB) error {
		defer db.Unblock(ctx)()
		return db.Transact(ctx, func(ctx context.Context) error { return f(ctx, transaction{db}) })
	})
	if isRefusal(err) {
		return mongobase.Wrap("transaction", err)
	}
	return err
}

func (w writer) Transact(ctx context.Context, f func(context.Context, operate.Tx) error) error {
	return w.write(ctx, func(ctx context.Context, t transaction) error { return f(ctx, t) })
}

func (w writer) Create(ctx context.Context, op operate.Operation) (id int64, err error) {
	err = w.write(ctx, func(ctx context.Context, t transaction) error {
		now, err := t.now(ctx)
		if err != nil {
			return err
		}
		if id, err = t.nextID(ctx, "operation"); err != nil {
			return err
		}
		_, err = t.db.Operation.InsertOne(ctx, operationDoc{
			ID: id, Action: op.Action, Stage: operate.Freezing, Selection: op.Selection, By: op.By, Reason: op.Reason,
			Total: op.Total, Remainder: op.Remainder, Planned: op.Planned, Updated: now,
		})
		return err
	})
	return id, err
}

func (w writer) AddItems(ctx context.Context, id int64, items []operate.Item) error {
	docs := make([]itemDoc, len(items))
	for i, it := range items {
		docs[i] = itemDoc{Operation: id, Place: it.Place, Identity: it.Identity, Ref: it.Ref}
	}
	return w.write(ctx, func(ctx context.Context, t transaction) error {
		_, err := t.db.OperationItem.InsertMany(ctx, docs)
		return err
	})
}

func (w writer) DropItems(ctx context.Context, id, after, upTo int64) error {
	return w.write(ctx, func(ctx context.Context, t transaction) error {
		_, err := t.db.OperationItem.DeleteMany(ctx, between(id, after, upTo))
		return err
	})
}

// transaction implements [operate.Tx]. The context of each call carries the session.
type transaction struct{ db *mongobase.DB }

func (t transaction) now(ctx context.Context) (time.Time, error) {
	return t.db.Now(mongoapp.Outside(ctx))
}

// nextID draws from a counter. Transactions that draw from one counter commit in the order of their ids.
func (t transaction) nextID(ctx context.Context, counter string) (int64, error) {
	var drawn struct{ Value int64 }
	err := t.db.Counter.FindOneAndUpdate(ctx, bson.M{"_id": counter}, bson.M{"$inc": bson.M{"value": int64(1)}},
		options.FindOneAndUpdate().SetUpsert(true).SetReturnDocument(options.After)).Decode(&drawn)
	return drawn.Value, err
}

// lock changes a field that nobody reads. An update that changes nothing would lock nothing.
func (t transaction) lock(ctx context.Context, operations bson.M) error {
	_, err := t.db.Operation.UpdateMany(ctx, operations, bson.M{"$inc": bson.M{"locks": int64(1)}})
	return err
}

func (t transaction) Operation(ctx context.Context, id int64, lock bool) (operate.Operation, error) {
	if lock {
		if err := t.lock(ctx, bson.M{"_id": id}); err != nil {
			return operate.Operation{}, err
		}
	}
	return operationByID(ctx, t.db, id)
}

func (t transaction) LockPeers(ctx context.Context, op operate.Operation) ([]operate.Operation, error) {
	peers := bson.M{"$or": bson.A{
		bson.M{"_id": op.ID},
		bson.M{"action": op.Action, "state": bson.M{"$in": bson.A{operate.Freezing, operate.Running, operate.Aborted}}},
		bson.M{"action": op.Action, "updated_at": bson.M{"$gte": op.Planned}},
	}}
	if err := t.lock(ctx, peers); err != nil {
		return nil, err
	}
	return operations(ctx, t.db, peers, byID(1, 0))
}

func (t transaction) Save(ctx context.Context, op operate.Operation) error {
	_, err := t.db.Operation.UpdateByID(ctx, op.ID, bson.M{
		"$set":         bson.M{"state": op.Stage, "total": op.Total, "done": op.Done, "missed": op.Missed, "remainder": op.Remainder, "rate": op.Rate, "turn": op.Turn},
		"$currentDate": bson.M{"updated_at": true},
	})
	return err
}

func (t transaction) Record(ctx context.Context, by operate.Actor, action string, operation int64, detail string) (err error) {
	entry := auditDoc{By: by.Name, Action: action, Operation: operation, Detail: detail, Reason: by.Reason}
	if entry.User, err = t.db.User(mongoapp.Outside(ctx)); err != nil {
		return err
	}
	if entry.ID, err = t.nextID(ctx, "audit"); err != nil {
		return err
	}
	if entry.At, err = t.now(ctx); err != nil {
		return err
	}
	_, err = t.db.Audit.InsertOne(ctx, entry)
	return err
}

func (t transaction) Miss(ctx context.Context, id int64, places []int64) error {
	if len(places) == 0 {
		return nil
	}
	_, err := t.db.OperationItem.UpdateMany(ctx, bson.M{"operation": id, "place": bson.M{"$in": places}}, bson.M{"$set": bson.M{"missed": true}})
	return err
}

func (t transaction) Missed(ctx context.Context, id, after, upTo int64) (places []int64, _ error) {
	filter := between(id, after, upTo)
	filter["missed"] = true
	missed, err := items(ctx, t.db, filter)
	for _, it := range missed {
		places = append(places, it.Place)
	}
	return places, err
}

func (t transaction) NotMissed(ctx context.Context, id, after, upTo int64) ([]operate.Item, error) {
	filter := between(id, after, upTo)
	filter["missed"] = false
	return items(ctx, t.db, filter)
}
