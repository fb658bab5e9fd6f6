package mongobase

import (
	"context"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/relay"
)

// storedIndex is an index as the server lists it.
type storedIndex struct {
	Name   string `bson:"name"`
	Unique bool   `bson:"unique"`
	Hidden bool   `bson:"hidden"`
	TTL    any    `bson:"expireAfterSeconds"`
}

func listIndexes(ctx context.Context, c *mongo.Collection) (all []storedIndex, err error) {
	cursor, err := c.Indexes().List(ctx)
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	return all, err
}

// unusableIndexes returns the indexes of the layout that no query can use.
func (l layout) unusableIndexes(ctx context.Context) (missing, hidden []index, err error) {
	if len(l.indexes) == 0 {
		return nil, nil, nil
	}
	have, err := listIndexes(ctx, l.Collection)
	if err != nil {
		return nil, nil, err
	}
	for _, want := range l.indexes {
		if i := slices.IndexFunc(have, func(s storedIndex) bool { return s.Name == want.Name }); i < 0 {
			missing = append(missing, want)
		} else if have[i].Hidden {
			hidden = append(hidden, want)
		}
	}
	return missing, hidden, nil
}

// completeIndexes makes all indexes of a layout usable, and reports whether one was not.
func (db *DB) completeIndexes(ctx context.Context, l layout) (changed bool, err error) {
	missing, hidden, err := l.unusableIndexes(ctx)
	for _, index := range hidden {
		unhide := bson.D{{Key: "collMod", Value: l.Name()}, {Key: "index", Value: bson.M{"name": index.Name, "hidden": false}}}
		if err := db.command(ctx, unhide); err != nil {
			return false, err
		}
	}
	if len(missing) > 0 {
		err = db.command(ctx, bson.D{{Key: "createIndexes", Value: l.Name()}, {Key: "indexes", Value: missing}})
	}
	if HasCode(err, CodeDuplicateKey) {
		err = relay.Hint(err, "correct or remove the documents that share a value or lack it, and migrate again")
	}
	return len(missing)+len(hidden) > 0, err
}

// harmfulIndexes finds the indexes that somebody has added, and that lose events or fail
// transactions. They are no reason to stop a relay, because a TTL index would then lose more.
func (db *DB) harmfulIndexes(ctx context.Context) (findings []relay.Finding, _ error) {
	for _, c := range []*mongo.Collection{db.Outbox, db.Delivered, db.Dead} {
		indexes, err := listIndexes(ctx, c)
		if err != nil {
			return nil, err
		}
		for _, index := range indexes {
			var problem string
			switch {
			case index.TTL != nil && c != db.Delivered:
				problem = "the TTL index %q of collection %q deletes events that were never delivered"
			case index.Unique && index.Name != IndexSeq:
				problem = "the unique index %q of collection %q can refuse an event that is written, replayed or delivered twice"
			default:
				continue
			}
			findings = append(findings, relay.Finding{
				Problem: fmt.Sprintf(problem, index.Name, c.Name()),
				Hint:    fmt.Sprintf("drop it: db.getCollection(%q).dropIndex(%q)", c.Name(), index.Name),
			})
		}
	}
	return findings, nil
}
