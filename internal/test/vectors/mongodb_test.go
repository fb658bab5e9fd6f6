package vectors

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/mongooutbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// The vectors of names are for SQL. MongoDB runs all others that need a database.

func openMongoDB(t *testing.T) *mongo.Database {
	t.Helper()
	tier.Full(t)
	t.Parallel()
	db, _ := mongotest.Migrated(t)
	return db
}

func writeToMongoDB(t *testing.T, db *mongo.Database, config outbox.Config, events []outbox.Event) ([]bson.Raw, error) {
	t.Helper()
	mongotest.Empty(t, db, "outbox")
	w, err := mongooutbox.NewWriter(db, config)
	testutil.Must(t, err)
	var refused error
	testutil.Must(t, mongotest.Transact(t, db, func(ctx context.Context) error {
		refused = w.Write(ctx, events...)
		return nil // a refusal must have written nothing
	}))
	return mongotest.Documents(t, db, "outbox", "seq"), refused
}

// The collection's validator must accept every event that the writer accepts.
func TestValidation_MongoDB(t *testing.T) {
	db := openMongoDB(t)
	testValidation(t, func(t *testing.T, config outbox.Config, events []outbox.Event) (int, error) {
		docs, err := writeToMongoDB(t, db, config, events)
		return len(docs), err
	})
}

func TestRows_MongoDB(t *testing.T) {
	db := openMongoDB(t)
	for _, c := range Load[rowCase](t, "rows.json") {
		t.Run(c.Name, func(t *testing.T) {
			config := c.Config.config()
			config.Trace = func(_ context.Context, headers map[string]string) { maps.Copy(headers, c.Trace) }
			docs, err := writeToMongoDB(t, db, config, []outbox.Event{c.Event.event()})
			testutil.Must(t, err)
			want := c.Row
			if at, ok := want.AvailableAt[outbox.Postgres]; ok {
				exact, err := time.Parse(time.RFC3339, at)
				testutil.Must(t, err)
				want.AvailableAt = map[outbox.Dialect]string{"": exact.Truncate(time.Millisecond).Format(time.RFC3339Nano)}
			}
			if got := rowOf(t, docs[0]); !reflect.DeepEqual(got, want) {
				t.Errorf("got  %.2000s\nwant %.2000s", show(t, got), show(t, want))
			}
		})
	}
}

// rowOf reads a document as a row, and checks its lane.
func rowOf(t *testing.T, doc bson.Raw) row {
	t.Helper()
	var d struct {
		EventID        bson.Binary `bson:"event_id"`
		Lane           int
		Topic, Key     Text
		Type           *Text
		Payload        *bson.Binary
		SchemaVersion  *int64 `bson:"schema_version"`
		SubjectVersion *int64 `bson:"subject_version"`
		ContentType    Text   `bson:"content_type"`
		Headers        Headers
		AvailableAt    *time.Time `bson:"available_at"`
	}
	testutil.Must(t, bson.Unmarshal(doc, &d))
	id := outbox.ID(d.EventID.Data)
	if want := storeapi.LaneOf(string(d.Key), id); d.Lane != int(want) {
		t.Errorf("lane %d, want %d", d.Lane, want)
	}
	r := row{
		EventID: id.String(), Topic: d.Topic, Key: d.Key, Type: d.Type, SchemaVersion: d.SchemaVersion, SubjectVersion: d.SubjectVersion,
		ContentType: d.ContentType, Headers: d.Headers,
	}
	if d.Payload != nil {
		r.Payload = new(Text(d.Payload.Data))
	}
	if d.AvailableAt != nil {
		r.AvailableAt = map[outbox.Dialect]string{"": d.AvailableAt.UTC().Format(time.RFC3339Nano)}
	}
	return r
}

// mongoInbox implements inboxUnderTest.
type mongoInbox struct{ db *mongo.Database }

func (m mongoInbox) empty(t *testing.T) {
	mongotest.Empty(t, m.db, "inbox", "inbox_version", "inbox_dead")
}

func (m mongoInbox) process(t *testing.T, cfg inbox.Config, name string, message inbox.Message, fn func(context.Context) error) (applied bool, err error) {
	box, err := mongoinbox.New(m.db, cfg)
	testutil.Must(t, err)
	err = mongotest.Transact(t, m.db, func(ctx context.Context) (err error) {
		applied, err = box.Process(ctx, name, message, fn)
		return err
	})
	return applied, err
}

func (m mongoInbox) configure(cfg *consumer.Config, ran func()) {
	cfg.Handler = mongoinbox.Handler(m.db, func(context.Context, *mongo.Session, consumer.Event) error { ran(); return nil })
}

func (m mongoInbox) inboxRows(t *testing.T) (rows []inboxRow) {
	for _, doc := range mongotest.Documents(t, m.db, "inbox", "_id") {
		id, err := doc.Lookup("_id").Document().Elements()
		testutil.Must(t, err)
		if names := []string{id[0].Key(), id[len(id)-1].Key()}; len(id) != 2 || !slices.Equal(names, []string{"consumer", "event"}) {
			t.Errorf("the _id has the fields %v", id)
		}
		rows = append(rows, inboxRow{Text(id[0].Value().StringValue()), Text(id[1].Value().StringValue())})
	}
	return rows
}

func TestInbox_MongoDB(t *testing.T)      { testInbox(t, mongoInbox{openMongoDB(t)}) }
func TestIdentities_MongoDB(t *testing.T) { testIdentities(t, mongoInbox{openMongoDB(t)}) }
