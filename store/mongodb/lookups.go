package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// lookup is a query for the keys and times of some events, and its result.
type lookup struct {
	query
	found []mongobase.Event
}

// lookups share one command. Each result has the position of its lookup in the field "lookup".
type lookups []*lookup

func (ls lookups) stages(i int) bson.A {
	return append(ls[i].stages(), bson.M{"$project": bson.M{
		"_id": 0, "lookup": mongobase.Literal(i),
		"topic": 1, "key": 1, "seq": 1, "retry_at": 1, "available_at": 1, "created_at": 1,
	}})
}

// unions returns the stages that add the lookups to another pipeline.
func (ls lookups) unions(db *mongobase.DB) (stages bson.A) {
	for i := range ls {
		stages = append(stages, union(db.Outbox.Name(), ls.stages(i)...))
	}
	return stages
}

// add reports whether a document is the result of a lookup, and then keeps it.
func (ls lookups) add(doc bson.Raw) bool {
	i, ok := doc.Lookup("lookup").AsInt64OK()
	if !ok || !doc.Lookup("_id").IsZero() {
		return false
	}
	ls[i].found = append(ls[i].found, mongobase.Decode(doc))
	return true
}

// read runs the lookups in a command of their own.
func (ls lookups) read(ctx context.Context, db *mongobase.DB) error {
	if len(ls) == 0 {
		return nil
	}
	cursor, err := ls[0].aggregate(ctx, db, append(ls.stages(0), ls.unions(db)[1:]...))
	return each(ctx, cursor, err, ls.add)
}
