package mongodb

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/store/internal/branches"
)

func (s *setup) refuseCopies(t testing.TB) {
	t.Helper()
	name, err := s.Outbox.Indexes().CreateOne(t.Context(), mongo.IndexModel{
		Keys: mongobase.Ascending("event_id"), Options: options.Index().SetUnique(true).SetPartialFilterExpression(bson.M{"type": storetest.RefusedType}),
	})
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, s.Outbox.Indexes().DropOne(context.Background(), name)) })
}

func (s *setup) controls(t testing.TB) (controls []storeapi.Control) {
	t.Helper()
	cursor, err := s.Control.Find(t.Context(), bson.M{})
	testutil.Must(t, err)
	var pauses []mongobase.Pause
	testutil.Must(t, cursor.All(t.Context(), &pauses))
	for _, p := range pauses {
		controls = append(controls, p.Control())
	}
	return controls
}

// The plain insert has neither created_at nor key, and the times of such an event come from its seq.
func TestSplit_ACopyOfAPlainInsertKeepsItsTimes(t *testing.T) {
	s := newSetup(t)
	store := s.open(t)
	doc := document(&storeapi.Row{Key: storeapi.Key{Topic: "t"}})
	delete(doc, "created_at")
	delete(doc, "key")
	doc["seq"] = bson.Timestamp{T: 1700000000, I: 1}
	_, err := s.Outbox.InsertOne(t.Context(), doc)
	testutil.Must(t, err)
	row, names := s.look(t).Pending[0], []string{"a"}
	_, err = onetopic.SetBranches(t.Context(), store, "t", names)
	testutil.Must(t, err)
	_, err = onetopic.Split(t.Context(), store, storeapi.Split{Topic: "t", Branches: names, Rows: []storeapi.SplitRow{{Ref: row.Ref, Branches: names}}})
	testutil.Must(t, err)
	f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10, Bytes: 1 << 20})
	if err != nil || len(f.Rows) != 1 || len(f.Paused) != 1 {
		t.Fatalf("%d rows, the controls %v, %v", len(f.Rows), f.Paused, err)
	}
	if c := f.Rows[0]; c.Topic != naming.CopyTopic("t", "a") || !c.Created.Equal(row.Created) || !c.Queued.Equal(row.Queued) || c.Flaw != "" {
		t.Errorf("the copy is %+v, and its row was %+v", c, row)
	}
}

// splitForA records the branch a for the topic of a row, and returns the split of that row.
func splitForA(t testing.TB, store *Store, row storeapi.Row) storeapi.Split {
	t.Helper()
	names := []string{"a"}
	_, err := onetopic.SetBranches(t.Context(), store, row.Topic, names)
	testutil.Must(t, err)
	return storeapi.Split{Topic: row.Topic, Branches: names, Rows: []storeapi.SplitRow{{Ref: row.Ref, Key: row.Key.Key, Branches: names}}}
}

// cancelRace is an event with its split and its cancellation.
type cancelRace struct {
	*setup
	store *Store
	split storeapi.Split
	ref   operate.Ref
}

func newCancelRace(t *testing.T) cancelRace {
	t.Helper()
	s := newSetup(t)
	store := s.open(t)
	split := splitForA(t, store, s.write(t, event("k", "1"))[0])
	plan, err := operate.New(store.OperatorBackend(), false).Plan(t.Context(), operate.Cancel, operate.Filter{Key: "k"})
	testutil.Must(t, err)
	return cancelRace{s, store, split, plan.Sample[0].Ref}
}

// cancel calls tried after each attempt, and returns how many events it has cancelled.
func (r cancelRace) cancel(t *testing.T, tried func()) int {
	t.Helper()
	var done []operate.Ref
	err := r.store.OperatorBackend().Writer().Transact(t.Context(), func(ctx context.Context, tx operate.Tx) (err error) {
		defer tried()
		done, err = tx.Apply(ctx, operate.Operation{Action: operate.Cancel}, []operate.Ref{r.ref})
		return err
	})
	if err != nil {
		t.Error(err)
	}
	return len(done)
}

// splitBetween splits the event. Its first attempt calls before once it has its snapshot, and after
// before its commit.
func (r cancelRace) splitBetween(t *testing.T, before, after func()) {
	t.Helper()
	before, after = sync.OnceFunc(before), sync.OnceFunc(after)
	testutil.Must(t, r.store.db.use(t.Context(), func(ctx context.Context, db *mongobase.DB) error {
		return db.Transact(ctx, func(ctx context.Context) error {
			if _, err := db.Outbox.CountDocuments(ctx, bson.M{}); err != nil {
				return err
			}
			before()
			defer after()
			_, err := splitter{db}.split(ctx, &r.store.floorer, branches.PartOf(r.split))
			return err
		})
	}))
}

func TestSplit_ACancellationMissesAnEventWhoseCopiesAreInserted(t *testing.T) {
	r, tried, cancelled := newCancelRace(t), make(chan struct{}), make(chan int, 1)
	r.splitBetween(t, func() {}, func() {
		go func() { cancelled <- r.cancel(t, sync.OnceFunc(func() { close(tried) })) }()
		<-tried
	})
	if n, x := <-cancelled, r.look(t); n != 0 || len(x.Dead) != 0 || len(x.Pending) != 1 || x.Pending[0].Topic == r.split.Topic {
		t.Errorf("%d cancelled: %+v", n, x)
	}
}

func TestSplit_CopiesNoEventThatIsCancelledAfterItsSnapshot(t *testing.T) {
	r, cancelled := newCancelRace(t), 0
	r.splitBetween(t, func() { cancelled = r.cancel(t, func() {}) }, func() {})
	if x := r.look(t); cancelled != 1 || len(x.Dead) != 1 || len(x.Pending) != 0 {
		t.Errorf("%d cancelled: %+v", cancelled, x)
	}
}

func TestSplit_OtherKeysOfTheTopicAreSplitMeanwhile(t *testing.T) {
	r := newCancelRace(t)
	other := splitForA(t, r.store, r.write(t, event("l", "2"))[0])
	r.splitBetween(t, func() {}, func() {
		refused, err := onetopic.Split(t.Context(), r.open(t), other)
		testutil.Must(t, errors.Join(append(refused, err)...))
	})
	if n := r.count(t, bson.M{"topic": naming.CopyTopic(other.Topic, "a")}); n != 2 {
		t.Errorf("%d copies", n)
	}
}

func TestSetBranches_WaitsForASplitThatHasNotSeenItsAnnouncement(t *testing.T) {
	r := newCancelRace(t)
	r.splitBetween(t, func() {}, func() {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := onetopic.SetBranches(ctx, r.open(t), r.split.Topic, nil); err == nil {
			t.Error("the record was removed under a split")
		}
	})
	if waiting, err := onetopic.SetBranches(t.Context(), r.store, r.split.Topic, nil); err != nil || !slices.Equal(waiting, []string{"a"}) {
		t.Errorf("waits for %v, %v", waiting, err)
	}
}

func TestSplit_WritesTheRecordOnlyIfItMayChange(t *testing.T) {
	r := newCancelRace(t)
	writes := func(ctx context.Context, want int64) {
		t.Helper()
		_, err := onetopic.Split(ctx, r.store, r.split)
		testutil.Must(t, err)
		doc, err := r.Control.FindOne(ctx, recordsOf([]string{r.split.Topic})).Raw()
		if n, _ := doc.Lookup("transactions").AsInt64OK(); err != nil || n != want {
			t.Errorf("%d writes, want %d; %v", n, want, err)
		}
	}
	writes(t.Context(), 0)
	testutil.Must(t, splitter{r.DB}.announce(t.Context(), branches.Wanted{r.split.Topic: {}}, bson.NewObjectID()))
	writes(t.Context(), 1)
}

func TestSplit_BesideTheTailWaitsForFloorsOnlyIfItsBudgetIsSpent(t *testing.T) {
	s := full(t)
	x := s.inStep(t)
	x.fetch(t, s.floorsAbove(t, x.store))
	split := splitForA(t, x.store, s.write(t, event("k", "2"))[0])
	earlier := s.smuggle(t, event("k", "1"), bson.M{"seq": bson.Timestamp{T: 1000}})
	waits := func(want error) (n int) {
		t.Helper()
		s.profile(t, func() {
			refused, err := onetopic.Split(t.Context(), x.store, split)
			if err = errors.Join(append(refused, err)...); !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		}, func(operation bson.Raw) {
			if !operation.Lookup("command", "q", "_id", "$in").IsZero() { // the wait for a majority
				n++
			}
		})
		return n
	}
	budget := &x.store.floorer.splits
	if n := waits(storeapi.ErrBehindEarlier); n != 0 || budget.spent.IsZero() {
		t.Errorf("%d waits within the budget, which is spent until %v", n, budget.spent)
	}
	budget.spend(time.Now(), time.Hour)
	if n := waits(storeapi.ErrBehindEarlier); n == 0 {
		t.Error("no wait beyond the budget")
	}
	budget.spent = time.Time{}
	_, err := s.Outbox.DeleteOne(t.Context(), earlier)
	testutil.Must(t, err)
	if n, left := waits(nil), s.count(t, bson.M{"topic": split.Topic}); n != 0 || left != 0 {
		t.Errorf("%d waits, and %d events are not split", n, left)
	}
}

func TestSearchBudget(t *testing.T) {
	const period = 1000 * time.Second
	// Events arrive in bursts of five, at an interval.
	play := func(interval, search time.Duration) (searching time.Duration, refused int) {
		var b searchBudget
		start := time.Now()
		for at := time.Duration(0); at < period; at += interval {
			for range 5 {
				if now := start.Add(at); b.allows(now) {
					b.spend(now, search)
					searching += search
				} else {
					refused++
				}
			}
		}
		return searching, refused
	}
	if _, refused := play(time.Second/2, 2*time.Millisecond); refused > 0 {
		t.Errorf("%d cheap searches of a trickle were refused", refused)
	}
	for _, search := range []time.Duration{time.Millisecond, 20 * time.Millisecond, 3 * time.Second} {
		if took, _ := play(50*time.Millisecond, search); took < period/searchRest-search || took > (period+searchSavings)/searchRest+search {
			t.Errorf("searches of %v took %v of %v", search, took, period)
		}
	}
}
