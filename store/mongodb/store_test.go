package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

func fetchAll(t *testing.T, store *Store, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	q.Rows, q.Bytes = cmp.Or(q.Rows, 1000), 64<<20
	f, err := store.Fetch(t.Context(), q)
	testutil.Must(t, err)
	return f
}

func payloads(rows []storeapi.Row) (texts []string) {
	for _, r := range rows {
		texts = append(texts, string(r.Payload))
	}
	return texts
}

func TestNew_NamesEveryBadField(t *testing.T) {
	_, err := New(Config{URL: "mongodb://user:secret@host", Retention: time.Millisecond, DeadRetention: -1, Names: outbox.Names{Prefix: "a$b"}})
	for _, want := range []string{"no database", "retention", "dead_retention", "a$b"} {
		if !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestThePlainInsertOfTheManual(t *testing.T) {
	s := full(t)
	page, err := os.ReadFile("../../docs/databases/mongodb.md")
	testutil.Must(t, err)
	_, example, _ := strings.Cut(string(page), "```json")
	example, _, _ = strings.Cut(example, "```")
	var doc bson.D
	testutil.Must(t, bson.UnmarshalExtJSON([]byte(example), false, &doc))
	_, err = s.Outbox.InsertOne(t.Context(), doc)
	testutil.Must(t, err)
	if rows := fetchAll(t, s.open(t), storeapi.FetchQuery{}).Rows; len(rows) != 1 || rows[0].Flaw != "" || string(rows[0].Payload) != `{"total": 12}` {
		t.Errorf("%+v", rows)
	}
}

func TestFetch_AWrongLaneLetsNoSuccessorPass(t *testing.T) {
	s := full(t)
	store := s.open(t)
	own := storeapi.LaneOf("k", outbox.ID{})
	s.write(t, event("k", "1"))
	s.smuggle(t, event("k", "2"), bson.M{"lane": int32(own + 1)})
	s.write(t, event("k", "3"))
	var mine driver.Lanes
	mine.Add(own)
	for lanes, want := range map[driver.Lanes][]string{mine: {"1", "2", "3"}, storeapi.AllLanes.Minus(mine): {"2"}} {
		rows := fetchAll(t, store, storeapi.FetchQuery{Lanes: &lanes}).Rows
		if got := payloads(rows); !slices.Equal(got, want) {
			t.Errorf("%d lanes: got %q, want %q", lanes.Len(), got, want)
		}
		for _, r := range rows {
			if strings.Contains(r.Flaw, fmt.Sprint("lane must be ", own)) != (string(r.Payload) == "2") {
				t.Errorf("event %s: flaw %q", r.Payload, r.Flaw)
			}
		}
	}
}

func TestFetch_FindsClosedKeysAmongManyHeldRows(t *testing.T) {
	s := full(t)
	store := s.open(t)
	// The key "a" is closed in topic t alone, and "b" in topic u alone.
	var held []storeapi.Row
	for range 2 * heldPage {
		for _, k := range []storeapi.Key{{Topic: "t", Key: "a"}, {Topic: "t", Key: "other"}, {Topic: "u", Key: "b"}, {Topic: "v", Key: "a"}} {
			held = append(held, storeapi.Row{Key: k})
		}
	}
	var marks []storeapi.Mark
	for _, r := range s.write(t, held...) {
		marks = append(marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldBehind, Keep: true})
	}
	_, err := store.Settle(t.Context(), storeapi.Settlement{Marks: marks})
	testutil.Must(t, err)
	for _, k := range []storeapi.Key{{Topic: "t", Key: "a"}, {Topic: "t", Key: "b"}, {Topic: "u", Key: "a"}, {Topic: "u", Key: "b"}, {Topic: "v", Key: "other"}} {
		s.write(t, storeapi.Row{Key: k})
	}
	f := fetchAll(t, store, storeapi.FetchQuery{})
	if got := keysOf(f.Closed); len(f.Rows) != 3 || !slices.Equal(got, []storeapi.Key{{Topic: "t", Key: "a"}, {Topic: "u", Key: "b"}}) {
		t.Errorf("%d rows, closed %v", len(f.Rows), got)
	}
	if keys, next, err := store.HeldKeys(t.Context(), storeapi.Key{}, 100); len(keys) != 4 || next != (storeapi.Key{}) || err != nil {
		t.Errorf("held keys %v, next %v, %v", keys, next, err)
	}
}

func TestFetch_WithMoreKeysThanOneCommandHolds(t *testing.T) {
	s := full(t)
	store := s.open(t)
	rows := make([]storeapi.Row, 17000)
	for i := range rows {
		rows[i] = event(fmt.Sprintf("%01024d", i), "")
	}
	var last storeapi.Row
	for part := range slices.Chunk(rows, 500) { // the server aborts a transaction that outlasts a minute or fills its cache
		last = s.write(t, part...)[len(part)-1]
	}
	s.write(t, event(last.Key.Key, ""))
	_, err := store.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: last.Ref, Held: storeapi.HeldBlocked}}})
	testutil.Must(t, err)
	lanes := storeapi.AllLanes
	lanes.Remove(storeapi.LaneOf(last.Key.Key, last.EventID) + 1)
	if f := fetchAll(t, store, storeapi.FetchQuery{Rows: 20000, Lanes: &lanes}); len(f.Rows) < 16500 || len(f.Closed) != 1 {
		t.Errorf("%d rows, %d closed", len(f.Rows), len(f.Closed))
	}
}

// The first query also matches (u, z), whose rows fill its page. The last key is not in that query.
func TestFetch_FindsAClosedKeyBeyondAFullPage(t *testing.T) {
	s := full(t)
	store := s.open(t)
	rows := []storeapi.Row{{Key: storeapi.Key{Topic: "t", Key: "z"}}}
	for i := range keysPerQuery {
		rows = append(rows, storeapi.Row{Key: storeapi.Key{Topic: "u", Key: fmt.Sprintf("%05d", i)}})
	}
	last := rows[len(rows)-1]
	var marks []storeapi.Mark
	for _, r := range s.write(t, append(slices.Repeat([]storeapi.Row{{Key: storeapi.Key{Topic: "u", Key: "z"}}}, 2*heldPage), last)...) {
		marks = append(marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldBlocked})
	}
	_, err := store.Settle(t.Context(), storeapi.Settlement{Marks: marks})
	testutil.Must(t, err)
	s.write(t, rows...)
	if f := fetchAll(t, store, storeapi.FetchQuery{Rows: 3 * keysPerQuery}); len(f.Rows) != keysPerQuery || !slices.Equal(keysOf(f.Closed), []storeapi.Key{last.Key}) {
		t.Errorf("%d rows, closed %v", len(f.Rows), keysOf(f.Closed))
	}
}

func TestFetch_GivesEveryTopicItsTurn(t *testing.T) {
	s := full(t)
	store := s.open(t)
	var rows []storeapi.Row
	for i := range 50 * 20 {
		rows = append(rows, storeapi.Row{Key: storeapi.Key{Topic: fmt.Sprint(i % 50)}})
	}
	s.write(t, rows...)
	seen := map[string]bool{}
	for range 4 { // nothing is settled, so the first topics stay full
		first := map[string]storeapi.RowID{}
		for _, r := range fetchAll(t, store, storeapi.FetchQuery{Rows: 64}).Rows {
			if r.ID.Lo <= first[r.Topic].Lo {
				t.Fatalf("topic %s is not ascending", r.Topic)
			}
			seen[r.Topic], first[r.Topic] = true, r.ID
		}
	}
	if len(seen) != 50 {
		t.Errorf("%d topics of 50 had their turn", len(seen))
	}
}

func TestSettle_MarksAndMovesTheLargestEvent(t *testing.T) {
	s := full(t)
	store := s.open(t)
	row := storeapi.Row{Key: storeapi.Key{Topic: strings.Repeat("t", 255), Key: strings.Repeat("k", 1024)}, ContentType: "a"}
	row.Payload = make([]byte, mongobase.MaxContent-len(row.ContentType))
	rows, cause := s.write(t, row, row, row), strings.Repeat("€", mongobase.MaxCause)
	if f := fetchAll(t, store, storeapi.FetchQuery{}); len(f.Rows) != 3 || f.Rows[0].Flaw != "" {
		t.Fatalf("fetched %d rows", len(f.Rows))
	}
	var marks []storeapi.Mark
	for _, r := range rows {
		marks = append(marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1, Error: cause})
	}
	for _, b := range []storeapi.Settlement{
		{Marks: marks},
		{Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: cause, Cause: cause}, {Ref: rows[2].Ref}}},
	} {
		if out, err := store.Settle(t.Context(), b); out != (storeapi.Settled{}) || err != nil {
			t.Fatalf("%+v, %v", out, err)
		}
	}
	if x := s.look(t); len(x.Pending) != 0 || len(x.Delivered) != 1 || len(x.Dead) != 2 || len(x.Dead[0].Payload) != len(row.Payload) {
		t.Errorf("%d pending, %d delivered, %d dead", len(x.Pending), len(x.Delivered), len(x.Dead))
	}
	if n, err := store.DiskBytes(t.Context()); n <= 0 || err != nil {
		t.Errorf("%d bytes on disk, %v", n, err)
	}
}

func TestSettle_AfterAnInterruptionKeepsOneCopy(t *testing.T) {
	s := full(t)
	store := s.open(t, func(c *Config) { c.History = HistoryHead })
	row := event("k", "payload")
	row.Headers = map[string]string{"a": "b"}
	rows := s.write(t, row, row)
	testutil.Must(t, keepHistory(t.Context(), s.DB, []storeapi.Ref{rows[0].Ref}, HistoryHead))
	if out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref, rows[1].Ref}}); out != (storeapi.Settled{}) || err != nil {
		t.Fatalf("%+v, %v", out, err)
	}
	kept := s.events(t, s.Delivered)
	if len(kept) != 2 || !kept[0].Omitted || kept[0].Payload != nil || kept[0].Headers != nil || kept[0].Ended.IsZero() {
		t.Errorf("history %+v", kept)
	}
}

func TestSettle_ARestoredEventLeavesOneRecord(t *testing.T) {
	s := full(t)
	store := s.open(t)
	rows := s.write(t, event("a", "delivered"), event("b", "dead"))
	cursor, err := s.Outbox.Find(t.Context(), bson.M{})
	testutil.Must(t, err)
	var backup []bson.D
	testutil.Must(t, cursor.All(t.Context(), &backup))
	for _, cause := range []string{"first", "second"} {
		out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref, Cause: cause}}})
		if x := s.look(t); err != nil || out != (storeapi.Settled{}) || len(x.Delivered) != 1 || len(x.Dead) != 1 || x.Dead[0].Cause != cause {
			t.Fatalf("%+v, %v, left %+v", out, err, x)
		}
		_, err = s.Outbox.InsertMany(t.Context(), backup)
		testutil.Must(t, err)
	}
}

func TestReport_ABacklogHidesNoOtherTopic(t *testing.T) {
	s := full(t)
	s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "a"}}, storeapi.Row{Key: storeapi.Key{Topic: "z"}})
	s.fill(t, 10001, 1, 0)
	r, err := s.open(t).Report(t.Context())
	if err != nil || len(r.Topics) != 3 || r.PendingEvents != 10002 || !r.Estimated {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestListen_RingsAgainAfterTheRelayWasBusy(t *testing.T) {
	s := full(t)
	store := s.open(t)
	var rings atomic.Int64
	ended := make(chan error, 1)
	go func() { ended <- store.Listen(t.Context(), func() { rings.Add(1) }) }()
	calls := func() int {
		store.db.mu.Lock()
		defer store.db.mu.Unlock()
		return store.db.current.calls
	}
	for range 2 {
		testutil.Eventually(t, "the stream is closed", func() bool { return calls() == 0 })
		for _, cause := range []func(){func() { store.bell.arm(time.Hour) }, func() { s.write(t, event("k", "")) }} {
			before := rings.Load()
			cause()
			testutil.Eventually(t, "it rings", func() bool { return rings.Load() > before })
		}
		store.bell.disarm()
	}
	before := rings.Load()
	testutil.Eventually(t, "the stream is closed", func() bool { return calls() == 0 })
	store.bell.arm(time.Hour)
	testutil.Eventually(t, "it rings", func() bool { return rings.Load() > before })
	testutil.Must(t, s.Outbox.Drop(t.Context()))
	if err := <-ended; !errors.Is(err, mongobase.ErrStreamEnded) {
		t.Errorf("after a drop: %v", err)
	}
}

func TestOpen_WithALogin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	s := setupAt(t, server.Database(t))
	run := func(command ...bson.E) { server.Run(t, s.Name(), command) }
	may := func(collection string, actions ...string) bson.M {
		return bson.M{"resource": bson.M{"db": s.Name(), "collection": collection}, "actions": actions}
	}
	grant := func(privileges ...bson.M) {
		run(bson.E{Key: "grantPrivilegesToRole", Value: "relay"}, bson.E{Key: "privileges", Value: privileges})
	}
	run(bson.E{Key: "createRole", Value: "relay"}, bson.E{Key: "roles", Value: bson.A{}},
		bson.E{Key: "privileges", Value: bson.A{may("", "listCollections", "listIndexes", "find")}})
	run(bson.E{Key: "createUser", Value: "relay"}, bson.E{Key: "pwd", Value: testenv.Password}, bson.E{Key: "roles", Value: bson.A{"relay"}})

	url := strings.Replace(server.URL("relay", s.Name()), testenv.Password, "rotated", 1)
	store := s.store(t, func(c *Config) { c.URLFunc = func(context.Context) (string, error) { return url, nil } })
	if _, err := store.Open(t.Context()); errclass.TroubleOf(err) != "database: login refused" || errclass.IsMisconfigured(err) {
		t.Errorf("with a wrong password: %v", err)
	}
	url = server.URL("relay", s.Name())
	if _, err := store.Open(t.Context()); errclass.TroubleOf(err) != "database: missing right" || !errclass.IsMisconfigured(err) {
		t.Errorf("without the privilege to settle: %v", err)
	}
	grant(may("outbox", "update", "remove"), may("outbox_relay", "insert", "update", "remove"), may("outbox_dead", "insert", "remove"))
	if _, err := store.Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "outbox_session") {
		t.Errorf("without the privilege to write a heartbeat: %v", err)
	}
	grant(may("outbox_session", "insert", "update", "remove"))
	if _, err := store.Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "outbox_version") {
		t.Errorf("without the privilege to convert: %v", err)
	}
	grant(may("outbox_version", "update"))
	_, err := store.Open(t.Context())
	testutil.Must(t, err)
	if err := store.Listen(t.Context(), func() {}); !strings.Contains(errclass.HintOf(err), "changeStream") {
		t.Errorf("without the privilege to watch: %v", err)
	}

	rows := s.write(t, event("k", "secret"), event("k", "secret"))
	f, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	testutil.Must(t, err)
	out, err := store.Settle(t.Context(), storeapi.Settlement{Fence: f, Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref}}})
	if err != nil || out.Missed != 0 || !errors.Is(out.History, errclass.ErrNoHistory) || strings.Contains(out.History.Error(), "secret") {
		t.Errorf("without the privilege to keep a history: %+v, %v", out, err)
	}

	// The connections of a dropped user stay open, and only their commands are refused.
	run(bson.E{Key: "createUser", Value: "next"}, bson.E{Key: "pwd", Value: testenv.Password}, bson.E{Key: "roles", Value: bson.A{"relay"}})
	url = server.URL("next", s.Name())
	run(bson.E{Key: "dropUser", Value: "relay"})
	if _, err := store.Fetch(t.Context(), storeapi.FetchQuery{}); err == nil {
		t.Error("a dropped user could fetch")
	}
	fetchAll(t, store, storeapi.FetchQuery{})
}

func TestFetch_RepairsHugeKeysOneAtATime(t *testing.T) {
	s := full(t)
	for range 3 {
		s.smuggle(t, event(strings.Repeat("k", 2<<20), "huge"), nil)
	}
	s.write(t, event("k", "healthy"))
	err := query{mongobase.IndexHot, ready(), 10}.load(t.Context(), s.DB, func(*storeapi.Row) bool { return true })
	if broken, ok := errors.AsType[*brokenError](err); !ok || len(broken.repairs) != 1 {
		t.Errorf("one read kept several documents in memory, or none: %v", err)
	}
	got := payloads(fetchAll(t, s.open(t), storeapi.FetchQuery{}).Rows)
	if blocked := s.count(t, bson.M{"held": "blocked"}); blocked != 3 || !slices.Equal(got, []string{"healthy"}) {
		t.Errorf("%d blocked, fetched %q", blocked, got)
	}
}

func TestFetch_LeavesOutExactlyTheRowsOfALongList(t *testing.T) {
	s, ctx := full(t), t.Context()
	store := s.open(t)
	q := storeapi.FetchQuery{Rows: 2000}
	var docs []any
	var want []storeapi.RowID
	for i := range 10 * longSkip {
		row, seq := storeapi.Row{Key: storeapi.Key{Topic: fmt.Sprint("t", i%3)}}, bson.Timestamp{T: 1000, I: uint32(i)}
		docs = append(docs, and(document(&row), bson.M{"seq": seq}))
		if i%10 == 5 { // as after a late commit
			want = append(want, mongobase.IDOf(seq))
		} else {
			q.Skip = append(q.Skip, mongobase.IDOf(seq))
		}
	}
	_, err := s.Outbox.InsertMany(ctx, docs)
	testutil.Must(t, err)
	q.Without = []string{"paused"} // without a condition on the topic, no query has index ranges
	fetch := func(rowSize int64) (examined int64) {
		t.Helper()
		var got []storeapi.RowID
		var cpu int64
		store.pace.rowSize.Store(rowSize)
		s.profile(t, func() {
			f, err := store.Fetch(ctx, q)
			testutil.Must(t, err)
			for _, r := range f.Rows {
				got = append(got, r.ID)
			}
		}, func(operation bson.Raw) {
			documents, _ := operation.Lookup("docsExamined").AsInt64OK()
			nanoseconds, _ := operation.Lookup("cpuNanos").AsInt64OK()
			examined, cpu = examined+documents, cpu+nanoseconds
		})
		if len(got) != len(want) || slices.ContainsFunc(want, func(id storeapi.RowID) bool { return !slices.Contains(got, id) }) {
			t.Errorf("rows of %d bytes: fetched %v, want %v", rowSize, got, want)
		}
		t.Logf("rows of %d bytes: the server examined %d documents in %d µs of CPU time", rowSize, examined, cpu/1000)
		return examined
	}
	for range 2 {
		if small, large := fetch(300), fetch(1<<20); small < int64(len(docs)) || large > int64(len(q.Skip)/2) {
			t.Error("want the small rows in flight to be read, and the large ones to be passed in the index")
		}
		s.smuggle(t, event("k", "later"), bson.M{"available_at": time.Now().Add(time.Hour)}) // adds a condition
	}
}
