package mongobase

import (
	"context"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
)

// storedIndex is an index as the server lists it.
type storedIndex struct {
	Name   string `bson:"name"`
	Unique bool   `bson:"unique"`
	Hidden bool   `bson:"hidden"`
	TTL    any    `bson:"expireAfterSeconds"`
}

// indexSurvey answers questions about indexes, and lists those of each collection only once.
type indexSurvey struct {
	db     *DB
	listed map[string][]storedIndex
}

func surveyIndexes(db *DB) indexSurvey { return indexSurvey{db, map[string][]storedIndex{}} }

func (s indexSurvey) list(ctx context.Context, c *mongo.Collection) ([]storedIndex, error) {
	all, known := s.listed[c.Name()]
	if known {
		return all, nil
	}
	cursor, err := c.Indexes().List(ctx)
	all, err = All[storedIndex](ctx, cursor, err)
	if err == nil {
		s.listed[c.Name()] = all
	}
	return all, err
}

// unusable returns the indexes of a layout that no query can use.
func (s indexSurvey) unusable(ctx context.Context, l layout) (missing, hidden []index, err error) {
	if len(l.indexes) == 0 {
		return nil, nil, nil
	}
	have, err := s.list(ctx, l.Collection)
	if err != nil {
		return nil, nil, err
	}
	routed, err := Routed(ctx, s.db)
	if err != nil {
		return nil, nil, err
	}
	for _, want := range l.indexes {
		if want.Name == indexUnsharded && !routed {
			continue
		}
		if i := slices.IndexFunc(have, func(i storedIndex) bool { return i.Name == want.Name }); i < 0 {
			missing = append(missing, want)
		} else if have[i].Hidden {
			hidden = append(hidden, want)
		}
	}
	return missing, hidden, nil
}

// completeIndexes makes all indexes of a layout usable, and reports whether one was not.
func (db *DB) completeIndexes(ctx context.Context, l layout) (changed bool, err error) {
	missing, hidden, err := surveyIndexes(db).unusable(ctx, l)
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
		err = errclass.Hint(err, "correct or remove the documents that share a value or lack it, and migrate again")
	}
	return len(missing)+len(hidden) > 0, err
}

// harmful finds the indexes that somebody has added, and that lose events or fail
// transactions. They are no reason to stop a relay, because a TTL index would then lose more.
func (s indexSurvey) harmful(ctx context.Context) ([]driver.Finding, error) {
	expiring, err := s.expiring(ctx)
	if err != nil {
		return nil, err
	}
	unique, err := s.find(ctx, "the unique index %q of collection %q can refuse an event that is written, replayed or delivered twice",
		func(i storedIndex) bool { return i.Unique && i.Name != IndexSeq && i.Name != indexUnsharded }, s.db.Outbox, s.db.Delivered, s.db.Dead)
	return append(expiring, unique...), err
}

// ExpiringIndexes finds the TTL indexes that delete undelivered events.
func (db *DB) ExpiringIndexes(ctx context.Context) ([]driver.Finding, error) {
	return surveyIndexes(db).expiring(ctx)
}

func (s indexSurvey) expiring(ctx context.Context) ([]driver.Finding, error) {
	return s.find(ctx, "the TTL index %q of collection %q deletes the documents of events that were never delivered",
		func(i storedIndex) bool { return i.TTL != nil }, s.db.Outbox, s.db.Dead)
}

// find formats problem with the names of each harmful index and of its collection.
func (s indexSurvey) find(ctx context.Context, problem string, harmful func(storedIndex) bool, in ...*mongo.Collection) (findings []driver.Finding, _ error) {
	for _, c := range in {
		indexes, err := s.list(ctx, c)
		if err != nil {
			return findings, err
		}
		for _, index := range indexes {
			if harmful(index) {
				findings = append(findings, driver.Finding{
					Problem: fmt.Sprintf(problem, index.Name, c.Name()),
					Hint:    fmt.Sprintf("drop it: db.getCollection(%q).dropIndex(%q)", c.Name(), index.Name),
				})
			}
		}
	}
	return findings, nil
}
