//go:build unix

// Package mongotest gives a test a MongoDB database as an application has it.
package mongotest

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// Open returns the database of a URL, on a client with the driver's defaults.
func Open(t testing.TB, url string) *mongo.Database {
	t.Helper()
	name, err := mongobase.ParseURL(url)
	testutil.Must(t, err)
	client, err := mongo.Connect(options.Client().ApplyURI(url))
	testutil.Must(t, err)
	t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	return client.Database(name)
}

// Migrated returns a new database of the shared server, with Postrider's collections, and its URL.
func Migrated(t testing.TB) (db *mongo.Database, url string) {
	t.Helper()
	url = testenv.MongoDB(t).Database(t)
	db = Open(t, url)
	_, err := mongobase.On(db, outbox.Names{}).Up(t.Context())
	testutil.Must(t, err)
	return db, url
}

// MigratedURL is [Migrated] for a test that hands the database to another program.
func MigratedURL(t testing.TB) string {
	t.Helper()
	_, url := Migrated(t)
	return url
}

// Transact runs f with the driver's WithTransaction.
func Transact(t testing.TB, db *mongo.Database, f func(context.Context) error) error {
	session, err := db.Client().StartSession()
	if err != nil {
		return err
	}
	defer session.EndSession(t.Context())
	_, err = session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) { return nil, f(ctx) })
	return err
}

// Documents returns a collection's documents in the order of a field.
func Documents(t testing.TB, db *mongo.Database, collection, order string) (docs []bson.Raw) {
	t.Helper()
	cursor, err := db.Collection(collection).Find(t.Context(), bson.M{}, options.Find().SetSort(bson.M{order: 1}))
	testutil.Must(t, err)
	testutil.Must(t, cursor.All(t.Context(), &docs))
	return docs
}

// Empty deletes the documents of collections.
func Empty(t testing.TB, db *mongo.Database, collections ...string) {
	t.Helper()
	for _, name := range collections {
		_, err := db.Collection(name).DeleteMany(t.Context(), bson.M{})
		testutil.Must(t, err)
	}
}
