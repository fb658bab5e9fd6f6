package mongooutbox_test

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongooutbox"
	"github.com/postrider/postrider/outbox"
)

func newWriter(t *testing.T, db *mongo.Database, cfg outbox.Config) *mongooutbox.Writer {
	t.Helper()
	w, err := mongooutbox.NewWriter(db, cfg)
	testutil.Must(t, err)
	return w
}

// The cases share a database, because a migration is slow. internal/test/vectors checks the documents.
func TestWrite(t *testing.T) {
	db, _ := mongotest.Migrated(t)
	w, order := newWriter(t, db, outbox.Config{MaxPayload: 32 << 20}), outbox.Event{Topic: "orders", Key: "17"}
	write := func(w *mongooutbox.Writer, events ...outbox.Event) error {
		return mongotest.Transact(t, db, func(ctx context.Context) error { return w.Write(ctx, events...) })
	}
	run := func(name string, stored int, test func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			mongotest.Empty(t, db, "outbox")
			test(t)
			if got := len(mongotest.Documents(t, db, "outbox", "seq")); got != stored {
				t.Errorf("the outbox has %d events, want %d", got, stored)
			}
		})
	}

	run("events keep their order", 300, func(t *testing.T) {
		events := make([]outbox.Event, 300)
		for i := range events {
			events[i] = outbox.Event{Topic: "orders", Type: strconv.Itoa(i), Headers: map[string]string{"$ref": "$x", "a.b": "c"}}
		}
		testutil.Must(t, write(w, events...))
		for i, doc := range mongotest.Documents(t, db, "outbox", "seq") {
			if got := doc.Lookup("type").StringValue(); got != events[i].Type {
				t.Fatalf("event %s has place %d", got, i)
			}
		}
	})
	run("a rollback takes the event along", 0, func(t *testing.T) {
		undo := errors.New("undo")
		err := mongotest.Transact(t, db, func(ctx context.Context) error {
			testutil.Must(t, w.Write(ctx, order))
			return undo
		})
		if !errors.Is(err, undo) {
			t.Error(err)
		}
	})
	run("only an open transaction is accepted", 0, func(t *testing.T) {
		session, err := db.Client().StartSession()
		testutil.Must(t, err)
		defer session.EndSession(t.Context())
		inSession := mongo.NewSessionContext(t.Context(), session)
		refused := func(when string, ctx context.Context) {
			if err := w.Write(ctx, order); !errors.Is(err, outbox.ErrNoTransaction) {
				t.Errorf("%s: %v", when, err)
			}
		}
		refused("without a session", t.Context())
		refused("before the transaction", inSession)
		for name, end := range map[string]func(context.Context) error{"commit": session.CommitTransaction, "abort": session.AbortTransaction} {
			testutil.Must(t, errors.Join(session.StartTransaction(), end(inSession)))
			refused("after the "+name, inSession)
		}
	})
	run("an event that no document can hold leaves the transaction usable", 1, func(t *testing.T) {
		testutil.Must(t, mongotest.Transact(t, db, func(ctx context.Context) error {
			err := w.Write(ctx, order, outbox.Event{Topic: "orders", Payload: make([]byte, 16<<20-64<<10)})
			if invalid, ok := errors.AsType[*outbox.ValidationError](err); !ok || invalid.Index != 1 || invalid.Field != "payload" {
				t.Errorf("got %v", err)
			}
			return w.Write(ctx, order)
		}))
	})
	run("a missing collection is not created", 0, func(t *testing.T) {
		err := write(newWriter(t, db, outbox.Config{Names: outbox.Names{Prefix: "misspelled"}}), order)
		if err == nil || !strings.Contains(err.Error(), "postrider migrate up") || len(mongotest.Documents(t, db, "misspelled", "seq")) > 0 {
			t.Errorf("got %v", err)
		}
	})
	run("a unique index's error quotes no value", 0, func(t *testing.T) {
		tier.Full(t)
		_, err := db.Collection("unique").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"key": 1}, Options: options.Index().SetUnique(true)})
		testutil.Must(t, err)
		e := outbox.Event{Topic: "orders", Key: "private"}
		err = write(newWriter(t, db, outbox.Config{Names: outbox.Names{Table: "unique"}}), e, e)
		if !mongo.IsDuplicateKeyError(err) || !strings.Contains(err.Error(), "key_1") || strings.Contains(err.Error(), "private") {
			t.Errorf("got %v", err)
		}
	})
	run("a validator's error quotes no value", 0, func(t *testing.T) {
		testutil.Must(t, db.RunCommand(t.Context(), bson.D{{Key: "collMod", Value: "outbox"}, {Key: "validator", Value: bson.M{"key": "other"}}}).Err())
		err := write(w, outbox.Event{Topic: "orders", Key: "private"})
		if refusal, ok := errors.AsType[mongo.ServerError](err); !ok || !refusal.HasErrorCode(121) || strings.Contains(err.Error(), "private") {
			t.Errorf("got %v", err)
		}
	})
}

func TestNewWriter_RefusesMistakes(t *testing.T) {
	client, err := mongo.Connect(options.Client().SetHosts([]string{filepath.Join(t.TempDir(), "nobody.sock")}))
	testutil.Must(t, err)
	defer client.Disconnect(t.Context()) //nolint:errcheck // nothing is left to send
	for want, cfg := range map[string]outbox.Config{"no schemas": {Names: outbox.Names{Schema: "shop"}}, "negative": {MaxPayload: -1}} {
		if _, err := mongooutbox.NewWriter(client.Database("shop"), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := mongooutbox.NewWriter(nil, outbox.Config{}); err == nil {
		t.Error("a nil database is accepted")
	}
}

func TestJSON_TakesTheDriversTypes(t *testing.T) {
	id := bson.NewObjectID()
	total, err := bson.ParseDecimal128("12.50")
	testutil.Must(t, err)
	e, err := outbox.JSON("orders", id.Hex(), "", bson.D{{Key: "id", Value: id}, {Key: "total", Value: total}})
	testutil.Must(t, err)
	if want := `{"id":"` + id.Hex() + `","total":"12.50"}`; string(e.Payload) != want {
		t.Errorf("payload %s, want %s", e.Payload, want)
	}
}
