package mongodb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/internal/naming"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

// fenced reads the version as the releases without branches do.
func (s *setup) fenced(t testing.TB) bool {
	t.Helper()
	var format mongobase.Format
	testutil.Must(t, s.Version.FindOne(t.Context(), mongobase.TheFormat()).Decode(&format))
	return format.Check() != nil
}

func (s *setup) removeFence(t testing.TB) {
	t.Helper()
	_, err := s.Version.UpdateOne(context.WithoutCancel(t.Context()), bson.M{}, bson.M{"$set": bson.M{"version": 1}})
	testutil.Must(t, err)
}

func TestVersionFence_StopsNoMigration(t *testing.T) {
	s := newSetup(t)
	_, err := s.open(t).SetBranches(t.Context(), "t", []string{"a"})
	testutil.Must(t, err)
	if ran, err := s.Up(t.Context()); err != nil || len(ran) > 0 || !s.fenced(t) {
		t.Errorf("up: ran %v, %v", ran, err)
	}
	if ran, err := s.Down(t.Context()); err != nil || len(ran) == 0 {
		t.Errorf("down: ran %v, %v", ran, err)
	}
}

func TestVersionFence_HousekeepingRestoresIt(t *testing.T) {
	s := newSetup(t)
	store := s.open(t)
	for _, names := range [][]string{{"a", "b"}, nil} {
		_, err := store.SetBranches(t.Context(), "t", names)
		testutil.Must(t, err)
		s.removeFence(t)
		if _, err := store.Keep(t.Context()); err != nil || s.fenced(t) != (names != nil) {
			t.Errorf("with the branches %v: fenced %v, %v", names, s.fenced(t), err)
		}
	}
}

func TestVersionFence_OnlyBranchesNeedThePrivilege(t *testing.T) {
	tier.Full(t)
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	s := setupAt(t, server.URL("", "shop"))
	privileges := bson.A{bson.M{"resource": bson.M{"db": "shop", "collection": ""}, "actions": bson.A{"find", "listCollections", "listIndexes"}}}
	for _, name := range []string{s.Outbox.Name(), s.Session.Name(), s.Control.Name()} {
		privileges = append(privileges, bson.M{"resource": bson.M{"db": "shop", "collection": name}, "actions": bson.A{"insert", "update", "remove"}})
	}
	server.Run(t, "shop", bson.D{{Key: "createRole", Value: "relay"}, {Key: "roles", Value: bson.A{}}, {Key: "privileges", Value: privileges}})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: "relay"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"relay"}}})
	store := s.open(t, func(c *Config) { c.URL = server.URL("relay", "shop") })

	if err := store.CheckBranches(t.Context()); !errclass.IsMisconfigured(err) {
		t.Errorf("the check: %v", err)
	}
	testutil.Must(t, s.open(t).CheckBranches(t.Context()))
	_, err := store.SetBranches(t.Context(), "t", []string{"a"})
	if !strings.Contains(fmt.Sprint(err), "action update") || errclass.HintOf(err) != `run "postrider grants"` || len(s.controls(t)) > 0 {
		t.Errorf("%v, controls %v", err, s.controls(t))
	}
	_, err = s.open(t).SetBranches(t.Context(), "t", []string{"a"})
	testutil.Must(t, err)
	if _, err = store.SetBranches(t.Context(), "t", nil); err != nil || len(s.controls(t)) != 0 || !s.fenced(t) {
		t.Errorf("back to a plain route: %v, controls %v", err, s.controls(t))
	}
}

func TestHeldCopies_AreStoredWithTheNextLane(t *testing.T) {
	s := newSetup(t)
	store := s.open(t)
	rows := s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "t", Key: "k"}}, storeapi.Row{Key: storeapi.Key{Topic: naming.CopyTopic("t", "a"), Key: "k"}})
	for _, held := range []storeapi.Held{storeapi.HeldBehind, storeapi.HeldRetry, storeapi.HeldBlocked} {
		_, err := store.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: held}, {Ref: rows[1].Ref, Held: held}}})
		testutil.Must(t, err)
		lane, stored := storeapi.LaneOf("k", rows[0].EventID), s.events(t, s.Outbox)
		if stored[0].Lane != int(lane) || stored[1].Lane != int(lane+1) {
			t.Errorf("%s: the event has the lane %d and its copy %d, but the key has %d", held, stored[0].Lane, stored[1].Lane, lane)
		}
	}
}

// The retries of another relay stay due while it is down, or while their destination is.
func TestHeldCopies_RetriesOfOtherLanesHideNone(t *testing.T) {
	s := newSetup(t)
	store := s.open(t)
	keyIn := func(lane uint8) (key string) {
		for i := 0; key == "" || storeapi.LaneOf(key, [16]byte{}) != lane; i++ {
			key = fmt.Sprint(i)
		}
		return key
	}
	hold := func(topic string, lane uint8, n int) storeapi.Key {
		key := storeapi.Key{Topic: topic, Key: keyIn(lane)}
		var batch storeapi.Settlement
		for _, r := range s.write(t, slices.Repeat([]storeapi.Row{{Key: key}}, n)...) {
			batch.Marks = append(batch.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry})
		}
		_, err := store.Settle(t.Context(), batch)
		testutil.Must(t, err)
		return key
	}
	var lanes driver.Lanes
	lanes.Add(255)
	fetch := func(want ...storeapi.Key) (examined int64) {
		t.Helper()
		s.profile(t, func() {
			f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Lanes: &lanes, Rows: 10, Bytes: 1 << 20})
			if err != nil || len(f.Due) != len(want) || slices.ContainsFunc(want, func(k storeapi.Key) bool { return !slices.Contains(f.Due, k) }) {
				t.Errorf("due %q, want %q: %v", f.Due, want, err)
			}
		}, func(operation bson.Raw) {
			documents, _ := operation.Lookup("docsExamined").AsInt64OK()
			examined += documents
		})
		return examined
	}
	hold("t", 0, maxDue)
	event := hold("t", 255, 1)
	if examined := fetch(event); examined > maxDue/8 {
		t.Errorf("without copies, a fetch examined %d documents", examined)
	}
	hold(naming.CopyTopic("t", "a"), 254, maxDue)
	fetch(event, hold(naming.CopyTopic("t", "a"), 255, 1))
}
