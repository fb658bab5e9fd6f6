package mongodb

import (
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func joinAs(t *testing.T, store *Store, instance string) (relay.Fence, error) {
	return store.Join(t.Context(), relay.Member{Fence: relay.Fence{Instance: instance}, Claim: relay.ClaimLanes})
}

func TestRestore_NoWriteCreatesADroppedCollection(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	die := func() error {
		_, err := store.Settle(t.Context(), relay.Settlement{Dead: []relay.Death{{Ref: s.write(t, event("", "1"))[0].Ref}}})
		return err
	}
	for c, write := range map[*mongo.Collection]func() error{
		s.Dead:    die,
		s.Session: die,
		s.Control: func() error { return store.SetPaused(t.Context(), relay.Control{Kind: "topic", Name: "t"}) },
		s.Relay: func() error {
			_, err := joinAs(t, store, "a")
			return err
		},
		s.Delivered: func() error {
			out, err := store.Settle(t.Context(), relay.Settlement{Delivered: []relay.Ref{s.write(t, event("", "1"))[0].Ref}})
			testutil.Must(t, err) // a missing history stops no delivery
			return out.History
		},
	} {
		testutil.Must(t, write())
		testutil.Must(t, c.Drop(t.Context()))
		if err := write(); !errors.Is(err, mongobase.ErrNoCollection) || relay.TroubleOf(err) != "database: missing collection" {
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
	if took, err := store.Claim(t.Context(), fence, relay.AllLanes); took.Len() > 0 || relay.TroubleOf(err) != "database: missing index" {
		t.Errorf("without the index: %d lanes, %v", took.Len(), err)
	}
	testutil.Must(t, store.Migrate(t.Context()))
	if took, err := store.Claim(t.Context(), fence, relay.AllLanes); took.Len() != 256 || err != nil {
		t.Errorf("with the index: %d lanes, %v", took.Len(), err)
	}
}
