package mongobase

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

var must = testutil.Must

func connect(t *testing.T, url string) *DB {
	t.Helper()
	db, err := Connect(t.Context(), url, Options{ConnectTimeout: time.Minute})
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// fresh returns an empty database. The store's suite covers a plain migration in CI.
func fresh(t *testing.T) *DB {
	t.Helper()
	tier.Full(t)
	t.Parallel()
	return connect(t, testenv.MongoDB(t).Database(t))
}

func up(t *testing.T, db *DB) []string {
	t.Helper()
	ran, err := db.Up(t.Context())
	must(t, err)
	return ran
}

// event returns a valid document with some fields replaced. A field with the value absent is left out.
func event(changes bson.M) bson.M {
	doc := bson.M{"seq": bson.Timestamp{}, "event_id": UUID(outbox.NewID()), "lane": 130, "topic": "t", "key": "k", "payload": []byte("p")}
	for name, value := range changes {
		if doc[name] = value; value == any(absent) {
			delete(doc, name)
		}
	}
	return doc
}

var absent struct{}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || errclass.HintOf(err) == "" {
		t.Fatalf("got %v with the hint %q, want %q and a hint", err, errclass.HintOf(err), text)
	}
}

func TestUp_IsRepeatableAndSafeForSeveralProcesses(t *testing.T) {
	db := fresh(t)
	var group sync.WaitGroup
	for range 4 {
		group.Go(func() {
			if _, err := db.Up(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if ran := up(t, db); len(ran) != 0 {
		t.Errorf("ran again: %v", ran)
	}
	status, err := db.Status(t.Context())
	if err != nil || len(status) != 2 || !status[0].Applied || !status[1].Applied {
		t.Errorf("%+v, %v", status, err)
	}
	format, findings, err := db.Check(t.Context())
	if err != nil || len(findings) != 0 || format.Version != FormatVersion || format.Outbox.IsZero() {
		t.Errorf("%+v, %v, %v", format, findings, err)
	}
}

func TestUp_CompletesAnOutboxThatAnInsertCreated(t *testing.T) {
	db := fresh(t)
	for range 2 { // before the first migration, and after a drop
		_, err := db.Outbox.InsertOne(t.Context(), event(nil))
		must(t, err)
		_, _, err = db.Check(t.Context())
		wantRefusal(t, err, "lacks the index")
		if ran := up(t, db); !slices.Contains(ran, "00001_outbox") {
			t.Errorf("ran %v", ran)
		}
		if _, findings, err := db.Check(t.Context()); err != nil || len(findings) != 0 {
			t.Errorf("%v, %v", findings, err)
		}
		must(t, db.Outbox.Drop(t.Context()))
	}
}

func TestUp_LeavesOtherCollectionsAlone(t *testing.T) {
	db := fresh(t)
	_, err := db.Outbox.InsertOne(t.Context(), bson.M{"aggregatetype": "order"})
	must(t, err)
	_, err = db.Up(t.Context())
	wantRefusal(t, err, "not one of Postrider's")
	if names, err := db.ListCollectionNames(t.Context(), bson.M{}); len(names) != 1 {
		t.Errorf("collections %v, %v", names, err)
	}
	must(t, db.Outbox.Drop(t.Context()))

	must(t, db.CreateCollection(t.Context(), "inbox", options.CreateCollection().SetCollation(&options.Collation{Locale: "en", Strength: 1})))
	_, err = db.Up(t.Context())
	wantRefusal(t, err, "default collation")
	if ran, err := db.Down(t.Context()); len(ran) != 0 || err != nil {
		t.Errorf("removed %v, %v", ran, err)
	}
}

func TestUp_RefusesANewerFormat(t *testing.T) {
	db := fresh(t)
	up(t, db)
	for _, ahead := range []int{1, 2} {
		_, err := db.Version.UpdateByID(t.Context(), formatID, bson.M{"$set": bson.M{"version": FormatVersion + ahead}})
		must(t, err)
		_, err = db.Up(t.Context())
		wantRefusal(t, err, "newer than this release")
		if _, _, err := db.Check(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(errclass.HintOf(err), "newer release") {
			t.Errorf("%d ahead: %v", ahead, err)
		}
	}
}

func TestCheck_RefusesAnOutboxThatNeedsALaterRelease(t *testing.T) {
	db := fresh(t)
	up(t, db)
	for _, ahead := range []int{0, 1} {
		_, err := db.Version.UpdateByID(t.Context(), formatID, bson.M{"$set": bson.M{"lowest_release": protocol.Number + ahead}})
		must(t, err)
		if _, _, err := db.Check(t.Context()); errclass.IsMisconfigured(err) != (ahead == 1) {
			t.Errorf("%d ahead: %v", ahead, err)
		}
	}
}

func TestDown_RefusesWhileEventsAreLeft(t *testing.T) {
	db := fresh(t)
	up(t, db)
	_, err := db.Outbox.InsertOne(t.Context(), event(nil))
	must(t, err)
	_, err = db.Down(t.Context())
	wantRefusal(t, err, "still holds events")
	wantRefusal(t, db.closeOutbox(t.Context()), "still holds events") // as if it had committed after the first look
	_, err = db.Outbox.InsertOne(t.Context(), event(nil))
	must(t, err)
	_, err = db.Outbox.DeleteMany(t.Context(), bson.M{})
	must(t, err)
	ran, err := db.Down(t.Context())
	if names, _ := db.ListCollectionNames(t.Context(), bson.M{"name": bson.M{"$ne": "system.views"}}); err != nil || len(ran) != 2 || len(names) != 0 {
		t.Errorf("ran %v, left %v, %v", ran, names, err)
	}
}

func TestValidator(t *testing.T) {
	db := fresh(t)
	up(t, db)
	for name, changes := range map[string]bson.M{
		"the least":       {"key": absent, "payload": absent},
		"text":            {"payload": "text", "type": "made", "headers": bson.M{"a.b": "", "$c": "d"}},
		"nulls":           {"payload": nil, "type": nil, "headers": nil, "available_at": nil, "schema_version": nil},
		"doubles":         {"lane": 130.0, "subject_version": float64(1 << 40)},
		"mappers' fields": {"_class": "Event", "__v": 0},
		"the largest":     {"payload": make([]byte, MaxContent), "key": strings.Repeat("k", 1024)},
	} {
		if _, err := db.Outbox.InsertOne(t.Context(), event(changes)); err != nil {
			t.Errorf("%s: %v", name, Wrap("insert", err))
		}
	}
	for name, changes := range map[string]bson.M{
		"no seq": {"seq": absent}, "a number as seq": {"seq": 0}, "no event id": {"event_id": absent},
		"a text as event id": {"event_id": outbox.NewID().String()}, "subtype 0": {"event_id": make([]byte, 16)},
		"no lane": {"lane": absent}, "lane 256": {"lane": 256}, "half a lane": {"lane": 1.5},
		"no topic": {"topic": absent}, "an empty topic": {"topic": ""}, "a long topic": {"topic": strings.Repeat("ü", 128)},
		"a number as key": {"key": 1}, "a long key": {"key": strings.Repeat("k", 1025)},
		"a document as payload": {"payload": bson.M{"a": "secret"}}, "a number as header": {"headers": bson.M{"a": 1}},
		"a text as date": {"available_at": "2030-01-01"}, "a misspelled field": {"availableAt": time.Now()},
		"hidden from relays": {"scheduled": true, "available_at": time.Now(), "queued_at": time.Now()},
		"too large":          {"payload": make([]byte, MaxContent), "type": "x"},
	} {
		_, err := db.Outbox.InsertOne(t.Context(), event(changes))
		if err = Wrap("insert", err); !HasCode(err, CodeInvalidDocument) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestServer_RefusesAStandaloneServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db := connect(t, testenv.StartMongoDB(t, testenv.MongoDBConfig{Standalone: true}).Database(t))
	_, err := db.Up(t.Context())
	if wantRefusal(t, err, "standalone"); !errclass.IsMisconfigured(err) {
		t.Errorf("not final: %v", err)
	}
}

func insert(t *testing.T, c *mongo.Collection, doc bson.M) {
	t.Helper()
	_, err := c.InsertOne(t.Context(), doc)
	must(t, err)
}

func TestUp_LeavesOtherCollectionsAloneInAMigratedDatabase(t *testing.T) {
	db := fresh(t)
	up(t, db)
	insert(t, db.Collection("users"), bson.M{"name": "a"})
	must(t, db.CreateCollection(t.Context(), "empty"))
	for _, name := range []string{"users", "empty"} {
		for flag, names := range map[string]outbox.Names{"--prefix": {Table: name}, "--schema": {Inbox: name}} {
			_, err := On(db.Database, names).Up(t.Context())
			if wantRefusal(t, err, "not one of Postrider's"); !strings.Contains(errclass.HintOf(err), flag) {
				t.Errorf("%+v: the hint is %q", names, errclass.HintOf(err))
			}
		}
		insert(t, db.Collection(name), bson.M{"name": "b"})
	}
}

func TestUp_RestoresValidators(t *testing.T) {
	db := fresh(t)
	up(t, db)
	for _, l := range db.outboxLayouts() {
		must(t, db.setValidator(t.Context(), l.Name(), bson.M{}))
	}
	up(t, db)
	if status, err := db.Status(t.Context()); err != nil || !status[0].Applied {
		t.Errorf("%+v, %v", status, err)
	}
}

func TestDown_KeepsAnInboxThatIsNotEmpty(t *testing.T) {
	db := fresh(t)
	up(t, db)
	insert(t, db.Inbox, bson.M{"_id": bson.M{"consumer": "c", "event": "e"}, "applied_at": time.Now()})
	ran, err := db.Down(t.Context())
	must(t, err)
	if status, err := db.Status(t.Context()); err != nil || len(ran) != 1 || status[0].Applied || !status[1].Applied {
		t.Errorf("ran %v, left %+v, %v", ran, status, err)
	}
}
