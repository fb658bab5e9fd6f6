package mongodb

import (
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

func joinAs(t *testing.T, store *Store, instance string) (driver.Fence, error) {
	return store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: instance}, Claim: spec.ClaimLanes})
}

func TestRestore_NoWriteCreatesADroppedCollection(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	die := func() error {
		_, err := store.Settle(t.Context(), storeapi.Settlement{Dead: []storeapi.Death{{Ref: s.write(t, event("", "1"))[0].Ref}}})
		return err
	}
	for c, write := range map[*mongo.Collection]func() error{
		s.Dead:    die,
		s.Session: die,
		s.Control: func() error { return store.SetPaused(t.Context(), storeapi.Control{Kind: "topic", Name: "t"}) },
		s.Relay: func() error {
			_, err := joinAs(t, store, "a")
			return err
		},
		s.Delivered: func() error {
			out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{s.write(t, event("", "1"))[0].Ref}})
			testutil.Must(t, err) // a missing history stops no delivery
			return out.History
		},
	} {
		testutil.Must(t, write())
		testutil.Must(t, c.Drop(t.Context()))
		if err := write(); !errors.Is(err, mongobase.ErrNoCollection) || errclass.TroubleOf(err) != "database: missing collection" {
			t.Errorf("without %s: %v", c.Name(), err)
		}
		if names, err := s.ListCollectionNames(t.Context(), bson.M{"name": c.Name()}); err != nil || len(names) > 0 {
			t.Errorf("created %v, %v", names, err)
		}
		testutil.Must(t, store.Migrate(t.Context()))
		testutil.Must(t, write())
	}
}

func TestRestore_NoLaneIsClaimedWithoutTheUniqueIndex(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	fence, err := joinAs(t, store, "a")
	testutil.Must(t, err)
	testutil.Must(t, s.Relay.Indexes().DropOne(t.Context(), mongobase.IndexLanes))
	if took, err := store.Claim(t.Context(), fence, storeapi.AllLanes); took.Len() > 0 || errclass.TroubleOf(err) != "database: missing index" {
		t.Errorf("without the index: %d lanes, %v", took.Len(), err)
	}
	testutil.Must(t, store.Migrate(t.Context()))
	if took, err := store.Claim(t.Context(), fence, storeapi.AllLanes); took.Len() != 256 || err != nil {
		t.Errorf("with the index: %d lanes, %v", took.Len(), err)
	}
}
