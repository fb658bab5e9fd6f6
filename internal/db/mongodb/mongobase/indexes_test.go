package mongobase

import (
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

func TestUp_UnhidesAnIndex(t *testing.T) {
	db := fresh(t)
	up(t, db)
	must(t, db.command(t.Context(), bson.D{{Key: "collMod", Value: "outbox"}, {Key: "index", Value: bson.M{"name": IndexHot, "hidden": true}}}))
	_, _, err := db.Check(t.Context())
	wantRefusal(t, err, `the index "hot"`)
	up(t, db)
	_, err = db.Outbox.CountDocuments(t.Context(), Hot(), options.Count().SetHint(IndexHot))
	must(t, err)
}

func TestCheck_FindsIndexesThatLoseEvents(t *testing.T) {
	db := fresh(t)
	up(t, db)
	for _, c := range []*mongo.Collection{db.Outbox, db.Delivered, db.Dead} {
		_, err := c.Indexes().CreateMany(t.Context(), []mongo.IndexModel{
			{Keys: Ascending("created_at"), Options: options.Index().SetExpireAfterSeconds(0)},
			{Keys: Ascending("key"), Options: options.Index().SetUnique(true)},
			{Keys: Ascending("type")},
		})
		must(t, err)
	}
	_, findings, err := db.Check(t.Context())
	if text := fmt.Sprint(findings); err != nil || len(findings) != 5 || strings.Count(text, "TTL index") != 2 || strings.Count(text, "unique index") != 3 {
		t.Errorf("%v, %v", findings, err)
	}
}
