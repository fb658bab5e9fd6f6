package mongobase

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # Sharded clusters
//
// The outbox must be unsharded, because only one shard's clock gives each event a seq of its own.
// A router would also place an event by its empty seq, and the shard would then take it for an orphan.
//
// Change streams are not used. A transaction over several shards is visible from its commit
// timestamp, but each shard logs the commit later, when the decision reaches it. A stream that has
// passed a snapshot's time can therefore lack one of its events, and can report an event before its
// predecessor. A snapshot waits for such a transaction. A router also holds changes back until it
// has heard from every shard, which is too late for a wake-up.
//
// $currentDate is the shard's clock, and so is $$NOW in a find. In other commands, $$NOW can be the
// router's. The ages of leases and heartbeats are therefore read with find.

// indexUnsharded makes the server refuse to shard the outbox. A shard key must be a prefix of each
// unique index, and this one has no field in common with [IndexSeq]. No event has an entry in it.
// Only clusters get it.
const indexUnsharded = "unsharded"

// RouterMessage is the field msg in a router's reply to hello.
const RouterMessage = "isdbgrid"

var errRouted = errclass.Trouble(fmt.Errorf("a sharded cluster %w", storeapi.ErrPollingOnly), "sharded cluster")

// Routed reports whether the client talks to the routers of a sharded cluster. It asks only once.
func Routed(ctx context.Context, db *DB) (bool, error) {
	if routed := db.routed.Load(); routed != nil {
		return *routed, nil
	}
	h, err := db.hello(ctx)
	return h.isRouter(), err
}

// RequireStreams returns an [storeapi.ErrPollingOnly] error on a sharded cluster.
func RequireStreams(ctx context.Context, db *DB) error {
	routed, err := Routed(ctx, db)
	if routed {
		return errRouted
	}
	return err
}

// catchUp makes the next snapshot include what the outbox's shard has committed. A router takes a
// snapshot at the latest time that it has heard of, which can precede a write through another
// router. Any reply of the shard has its time, and the driver passes that on to all routers.
func catchUp(ctx context.Context, db *DB) error {
	routed, err := Routed(ctx, db)
	if !routed {
		return err
	}
	err = db.Outbox.FindOne(ctx, bson.M{"_id": bson.NilObjectID}).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil
	}
	return err
}

// Shard is a replica set in a sharded cluster.
type Shard struct {
	Name    string
	Members int
}

// OutboxShard returns the shard that has the outbox, or a [errclass.Misconfigured] error if the outbox
// is sharded. The Shard is zero without routers, and before the database exists. It comes from the
// plan of a query, because the cluster's catalog needs further privileges.
func OutboxShard(ctx context.Context, db *DB) (Shard, error) {
	routed, err := Routed(ctx, db)
	if !routed {
		return Shard{}, err
	}
	var reply struct {
		Planner struct {
			Plan struct {
				Shards []struct {
					Name  string   `bson:"shardName"`
					Hosts string   `bson:"connectionString"`
					Plan  bson.Raw `bson:"winningPlan"`
				}
			} `bson:"winningPlan"`
		} `bson:"queryPlanner"`
	}
	explain := bson.D{{Key: "explain", Value: bson.M{"find": db.Outbox.Name()}}, {Key: "verbosity", Value: "queryPlanner"}}
	err = db.RunCommand(ctx, explain).Decode(&reply)
	shards := reply.Planner.Plan.Shards
	switch {
	case err != nil || len(shards) == 0:
		return Shard{}, err
	case len(shards) > 1 || strings.Contains(shards[0].Plan.String(), `"SHARDING_FILTER"`):
		return Shard{}, refuse(`stop the writers, and export the collection from each shard directly, because routers can hide events; `+
			`then undo the sharding with unshardCollection (MongoDB 8.0) or drop the collection if it is empty, and `+MigrateUp,
			"collection %q is sharded, so its events have no common order and can be lost", db.Outbox.Name())
	}
	return Shard{shards[0].Name, 1 + strings.Count(shards[0].Hosts, ",")}, nil
}
