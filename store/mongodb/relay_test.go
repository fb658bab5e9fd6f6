package mongodb

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// full returns a migrated database for a test that CI leaves out.
func full(t *testing.T) *setup {
	t.Helper()
	tier.Full(t)
	t.Parallel()
	return newSetup(t)
}

func event(key, payload string) storeapi.Row {
	return storeapi.Row{Key: storeapi.Key{Topic: "t", Key: key}, Payload: []byte(payload)}
}

// running is a relay and its broker.
type running struct {
	*memory.Broker
	relay *relay.Relay
}

func runRelay(t *testing.T, store *Store, changes ...func(*spec.Config)) running {
	t.Helper()
	broker := memory.NewBroker(memory.ServerConfig{})
	cfg := spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: store}},
		Brokers:   map[string]driver.Broker{"default": broker},
		Routes:    []spec.Route{{Topic: "*"}},
		Lease:     4 * time.Second, PublishTimeout: 2 * time.Second,
	}
	for _, change := range changes {
		change(&cfg)
	}
	r, err := relay.New(cfg)
	testutil.Must(t, err)
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() {
		if err := r.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return running{broker, r}
}

func (r running) status(t *testing.T) spec.DatabaseStatus {
	return r.relay.Status(t.Context()).Databases[0]
}

// sent returns the payloads in the order of their first delivery.
func (r running) sent() (payloads []string) {
	for _, e := range r.Log() {
		if p := string(e.Payload); !slices.Contains(payloads, p) {
			payloads = append(payloads, p)
		}
	}
	return payloads
}

func (r running) await(t *testing.T, payload string) {
	t.Helper()
	testutil.Eventually(t, payload+" is delivered", func() bool { return slices.Contains(r.sent(), payload) })
}

func (s *setup) count(t testing.TB, filter bson.M) int {
	t.Helper()
	n, err := s.Outbox.CountDocuments(t.Context(), filter)
	testutil.Must(t, err)
	return int(n)
}

// smuggle inserts a document past the validator, with some fields replaced. A nil value removes one.
func (s *setup) smuggle(t testing.TB, r storeapi.Row, changes bson.M) bson.M {
	t.Helper()
	doc := document(&r)
	for name, value := range changes {
		if doc[name] = value; value == nil {
			delete(doc, name)
		}
	}
	_, err := s.Outbox.InsertOne(t.Context(), doc, options.InsertOne().SetBypassDocumentValidation(true))
	testutil.Must(t, err)
	return bson.M{"_id": doc["_id"]}
}

func TestRelay_HoldsMalformedDocumentsWithTheirCause(t *testing.T) {
	s := full(t)
	cases := []struct {
		field string
		value any
		// keeps says that the event's key is still known, so that its successor must wait.
		keeps bool
	}{
		{"seq", nil, true},
		{"seq", "text", true},
		{"seq", 7, true},
		{"seq", bson.Regex{Pattern: "x"}, true},
		{"seq", bson.Timestamp{T: 5, I: 1 << 31}, true},
		{"event_id", nil, true},
		{"event_id", "text", true},
		{"topic", nil, false},
		{"topic", 7, false},
		{"topic", "", false},
		{"topic", bson.M{"a": "secret"}, false},
		{"topic", bson.A{"t", "u"}, false},
		{"key", 7, false},
		{"key", strings.Repeat("k", 2000), false},
		{"lane", nil, true},
		{"lane", "text", true},
		{"lane", 300, true},
		{"payload", bson.M{"a": "secret"}, true},
		{"headers", bson.M{"a": 1}, true},
		{"headers", "secret", true},
		{"type", 7, true},
		{"schema_version", -1, true},
		{"generation", "text", true},
		{"available_at", "tomorrow", true},
	}
	var documents []bson.M
	var want []string
	for i, c := range cases {
		key := fmt.Sprint("key ", i)
		documents = append(documents, s.smuggle(t, event(key, "malformed"), bson.M{c.field: c.value}))
		if s.write(t, event(key, "after "+key)); !c.keeps {
			want = append(want, "after "+key)
		}
	}
	s.write(t, event("healthy", "healthy"))
	r := runRelay(t, s.store(t))
	testutil.Eventually(t, "all that is left is held", func() bool { return s.count(t, bson.M{"held": nil}) == 0 })
	if got, want := slices.Sorted(slices.Values(r.sent())), append(want, "healthy"); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("sent %q, want %q", got, want)
	}
	for i, c := range cases {
		raw, err := s.Outbox.FindOne(t.Context(), documents[i]).Raw()
		testutil.Must(t, err)
		if e := mongobase.Decode(raw); e.Held != storeapi.HeldBlocked || !strings.Contains(e.LastError, c.field) || strings.Contains(e.LastError, "secret") {
			t.Errorf("%s = %.20v: held %q, cause %q", c.field, c.value, e.Held, e.LastError)
		}
	}
	report, err := s.Report(t.Context())
	if err != nil || report.HeldEvents != int64(2*len(cases)-len(want)) {
		t.Errorf("report %+v, %v", report, err)
	}
}

func TestRelay_ARetryDoesNotSendAReplacedField(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	id := s.smuggle(t, event("", "payload"), bson.M{"key": 7})
	r := runRelay(t, s.store(t))
	retry := func(update bson.M) {
		testutil.Eventually(t, "it is blocked", func() bool { return s.count(t, bson.M{"held": "blocked", "malformed.key": 7}) == 1 })
		if sent := r.sent(); len(sent) != 0 {
			t.Fatalf("sent %q", sent)
		}
		_, err := s.Outbox.UpdateOne(t.Context(), id, and(update, bson.M{"$set": bson.M{"held": "retry"}, "$currentDate": bson.M{"retry_at": true}}))
		testutil.Must(t, err)
	}
	retry(nil)
	retry(bson.M{"$unset": bson.M{"malformed": ""}})
	r.await(t, "payload")
}

func TestRelay_BlocksADocumentWithoutRoomForAMark(t *testing.T) {
	s := full(t)
	row := event("k", "")
	empty, err := bson.Marshal(document(&row))
	testutil.Must(t, err)
	row.Payload = make([]byte, maxDocument-len(empty))
	s.smuggle(t, row, nil)
	s.write(t, event("k", "successor"), event("other", "other"))
	r := runRelay(t, s.store(t))
	testutil.Eventually(t, "all that is left is held", func() bool { return s.count(t, bson.M{"held": nil}) == 0 })
	left := s.look(t).Pending
	if sent := r.sent(); len(sent) != 1 || len(left) != 2 || left[0].Held != storeapi.HeldBlocked || !strings.Contains(left[0].LastError, "16 MiB") {
		t.Errorf("sent %.20q, %d are left", sent, len(left))
	}
}

func TestRelay_GoesOnAfterTheOutboxWasDropped(t *testing.T) {
	s := full(t)
	store := s.store(t)
	r := runRelay(t, store)
	s.write(t, event("k", "1"))
	r.await(t, "1")
	testutil.Must(t, s.Outbox.Drop(t.Context()))
	probe := s.store(t)
	if _, err := probe.Keep(t.Context()); errclass.HintOf(err) != mongobase.MigrateUp {
		t.Errorf("housekeeping without the outbox: %v", err)
	}
	s.write(t, event("k", "2"), event("k", "3")) // this creates the collection without its indexes
	if _, err := probe.Fetch(t.Context(), storeapi.FetchQuery{Rows: 9}); errclass.TroubleOf(err) != "database: missing index" {
		t.Errorf("a fetch without indexes: %v", err)
	}
	testutil.Must(t, store.Migrate(t.Context()))
	r.await(t, "3")

	testutil.Must(t, s.Drop(t.Context()))
	testutil.Must(t, store.Migrate(t.Context()))
	s.write(t, event("k", "4"))
	r.await(t, "4")
	if got := r.sent(); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		t.Errorf("sent %q", got)
	}
}

func TestRelay_DeliversARestoredOutbox(t *testing.T) {
	s := full(t)
	backup, err := mongobase.Connect(t.Context(), s.url, mongobase.Options{Names: outbox.Names{Prefix: "backup"}})
	testutil.Must(t, err)
	defer backup.Close()
	_, err = backup.Up(t.Context())
	testutil.Must(t, err)
	(&setup{DB: backup}).write(t, event("k", "old 1"), event("k", "old 2"))
	r := runRelay(t, s.store(t))
	s.write(t, event("k", "before"))
	r.await(t, "before")
	testenv.MongoDB(t).Run(t, "admin", bson.D{
		{Key: "renameCollection", Value: s.Name() + ".backup"}, {Key: "to", Value: s.Name() + ".outbox"}, {Key: "dropTarget", Value: true},
	})
	s.write(t, event("k", "after"))
	r.await(t, "after")
	if got := r.sent(); !slices.Equal(got, []string{"before", "old 1", "old 2", "after"}) {
		t.Errorf("sent %q", got)
	}
}

// The writers share no document, so any error of theirs would be the relay's doing.
func TestRelay_NeverFailsAWritersTransaction(t *testing.T) {
	s := full(t)
	r := runRelay(t, s.store(t))
	const writers, each = 4, 100
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for i := range each {
				row := event(fmt.Sprint(w), fmt.Sprint(w, "/", i))
				if i%3 == 0 {
					row.Available = time.Now().Add(50 * time.Millisecond)
				}
				s.write(t, row)
			}
		})
	}
	group.Wait()
	testutil.Eventually(t, "all are delivered", func() bool { return t.Failed() || len(r.sent()) == writers*each })
}

func TestRelay_NoValueOfItsOwnFieldsHidesAnEvent(t *testing.T) {
	s := full(t)
	past, later := time.Now().Add(-time.Hour), event("later", "later")
	later.Available = time.Now().Add(time.Hour)
	s.smuggle(t, later, bson.M{"scheduled": true})
	cases := []bson.M{
		{"scheduled": true},
		{"scheduled": false},
		{"scheduled": past},
		{"scheduled": bson.Null{}},
		{"scheduled": bson.A{}},
		{"scheduled": "yes", "available_at": past},
		{"scheduled": true, "available_at": past, "queued_at": past},
		{"scheduled": true, "available_at": "tomorrow"},
		{"scheduled": true, "available_at": bson.Timestamp{T: 1}},
		{"held": "retry"},
		{"held": "retry", "retry_at": "soon"},
		{"held": "behind", "scheduled": true},
	}
	for i, changes := range cases {
		s.smuggle(t, event(fmt.Sprint(i), fmt.Sprint(i)), changes)
	}
	r := runRelay(t, s.store(t))
	testutil.Eventually(t, "each is sent or blocked", func() bool { return s.count(t, bson.M{"held": bson.M{"$ne": "blocked"}}) == 1 })
	blocked := s.count(t, bson.M{"last_error": bson.Regex{Pattern: "available_at is not a date"}})
	if sent := r.sent(); blocked != 2 || len(sent) != len(cases)-2 || slices.Contains(sent, "later") {
		t.Errorf("%d blocked, sent %q", blocked, sent)
	}
}
