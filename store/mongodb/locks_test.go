package mongodb

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestLocks_NameTheLikelyHolder(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	tx := s.begin(t)
	rows := tx.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t"}})
	tx.Commit(t)
	defer s.lockRow(t, rows[0])()
	if holder := oldestTransaction(t.Context(), s.DB); !strings.Contains(holder, "(client 127.0.0.1") {
		t.Errorf("held by %q", holder)
	}
}

// lockSecond writes two documents, and locks the second until the test ends.
func (s *setup) lockSecond(t *testing.T) []storeapi.Ref {
	t.Helper()
	rows := s.write(t, event("a", "free"), event("b", "locked"))
	t.Cleanup(s.lockRow(t, rows[1]))
	return []storeapi.Ref{rows[0].Ref, rows[1].Ref}
}

func wantSecondLocked(t *testing.T, store *Store, rows []storeapi.Ref) {
	t.Helper()
	locks, err := store.FindLocks(t.Context(), rows)
	if _, found := locks[rows[1].ID]; err != nil || len(locks) != 1 || !found {
		t.Errorf("locks %v, %v; want that of row %v", locks, err, rows[1].ID)
	}
}

func TestLocks_ADistantServerNamesNoFreeDocument(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store, proxy := s.behindProxy(t)
	rows := s.lockSecond(t)
	proxy.SetDelay(halvingTime / 10) // a probe has five round trips
	wantSecondLocked(t, store, rows)
}

func TestLocks_AKilledProbeIsRepeated(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	s := setupAt(t, server.Database(t))
	store, rows := s.open(t), s.lockSecond(t)
	fault := bson.M{"failCommands": bson.A{"delete"}, "errorCode": mongobase.CodeInterrupted}
	server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 1}}, {Key: "data", Value: fault}})
	wantSecondLocked(t, store, rows)
}

func TestBisect_FindsEachLockInTime(t *testing.T) {
	const timeout = 30 * time.Second
	rows := make([]storeapi.Ref, 1000)
	for i := range rows {
		rows[i].ID = storeapi.IntID(int64(i))
	}
	for name, c := range map[string]struct {
		locked        []storeapi.Ref
		probe, within time.Duration
		most          int // rows in the result
	}{
		"none":                         {nil, time.Second, time.Second, 0},
		"several, near":                {[]storeapi.Ref{rows[0], rows[400], rows[401], rows[999]}, 5 * time.Millisecond, time.Second, 4},
		"the first, distant":           {rows[:1], 120 * time.Millisecond, timeout / 10, 1},
		"the last, distant":            {rows[999:], 120 * time.Millisecond, timeout / 10, 1},
		"all, near":                    {rows, 5 * time.Millisecond, halvingTime * 6 / 5, 1000},
		"all, distant":                 {rows, 100 * time.Millisecond, 4 * time.Second, 1000},
		"the first, too slow to reach": {rows[:1], time.Second, timeout / 4, 250},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				found, err := bisect(ctx, rows, func(group []storeapi.Ref) (bool, error) {
					time.Sleep(c.probe)
					return slices.ContainsFunc(group, func(row storeapi.Ref) bool { return slices.Contains(c.locked, row) }), nil
				})
				if took := time.Since(began); err != nil || len(found) > c.most || took > c.within {
					t.Errorf("%d rows in %v, %v; want at most %d in %v", len(found), took, err, c.most, c.within)
				}
				if i := slices.IndexFunc(c.locked, func(row storeapi.Ref) bool { return !slices.Contains(found, row) }); i >= 0 {
					t.Errorf("missed the lock of row %v", c.locked[i].ID)
				}
			})
		})
	}
}

func TestPromote_PassesALockedSchedule(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	// By default, the server would end the locking transaction after a minute, which a busy machine needs.
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Options: []string{"--setParameter", "transactionLifetimeLimitSeconds=3600"}})
	s := setupAt(t, server.Database(t))
	store := s.open(t)
	docs := make([]bson.M, 25000)
	for i := range docs {
		docs[i] = document(&storeapi.Row{Key: storeapi.Key{Topic: "many", Key: strconv.Itoa(i)}, Available: time.Now().Add(-time.Hour)})
		docs[i]["created_at"], docs[i]["scheduled"] = time.Now().Add(-2*time.Hour), true
	}
	docs[len(docs)-1]["topic"] = "other"
	_, err := s.Outbox.InsertMany(t.Context(), docs)
	testutil.Must(t, err)
	session, err := s.Client().StartSession()
	testutil.Must(t, err)
	defer session.EndSession(t.Context())
	testutil.Must(t, session.StartTransaction())
	_, err = s.Outbox.UpdateMany(mongo.NewSessionContext(t.Context(), session), bson.M{"topic": "many"}, bson.M{"$set": bson.M{"type": "edited"}})
	testutil.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := store.Promote(ctx, 1000); err == nil {
		t.Fatal("the first promotion has not met the lock")
	}
	if promoted, err := store.Promote(t.Context(), 1000); promoted.Rows != 1 || err != nil {
		t.Errorf("%d promoted, %v; want the other topic's event", promoted.Rows, err)
	}
}
