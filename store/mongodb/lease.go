package mongodb

import (
	"context"
	"math/rand/v2"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
	"github.com/postrider/postrider/store/internal/xslices"
)

// # Leases
//
// A lease is one document that lists its lanes. A unique index on that list lets the server refuse
// a second owner of a lane, and deleting the document frees them all. So each change is one atomic
// write that is conditional on the epoch, and a relay that dies holds no lock.

// leases reads all leases from one snapshot. Otherwise a lane that moves could show two owners.
func leases(ctx context.Context, db *mongobase.DB) (all []mongobase.Lease, err error) {
	err = db.Snapshot(ctx, func(ctx context.Context) (err error) {
		all, err = db.Leases(ctx)
		return err
	})
	return all, err
}

// members returns all relays, the caller first, or [errclass.ErrLeaseLost].
func members(ctx context.Context, db *mongobase.DB, f driver.Fence) ([]driver.Member, error) {
	all, err := leases(ctx, db)
	if err != nil {
		return nil, err
	}
	list := make([]driver.Member, 1, len(all)+1)
	for _, l := range all {
		if m := l.Member(); m.Fence == f {
			list[0] = m
		} else {
			list = append(list, m)
		}
	}
	if list[0].Fence != f {
		return nil, lease.Lost(f)
	}
	return list, nil
}

// end removes a lease if its epoch and beat are still as in m.
func end(ctx context.Context, db *mongobase.DB, m driver.Member) (bool, error) {
	result, err := db.Relay.DeleteOne(ctx, and(leaseOf(m.Fence), bson.M{"beat": m.Beat}))
	return err == nil && result.DeletedCount > 0, err
}

func leaseOf(f driver.Fence) bson.M { return bson.M{"_id": f.Instance, "epoch": f.Epoch} }

// updateLease changes the caller's lease, or returns [errclass.ErrLeaseLost].
func updateLease(ctx context.Context, db *mongobase.DB, f driver.Fence, update any) error {
	result, err := db.Relay.UpdateOne(ctx, leaseOf(f), update)
	if err == nil && result.MatchedCount == 0 {
		return lease.Lost(f)
	}
	return err
}

// fenced runs f in a transaction that commits only while the lease is live.
func fenced(ctx context.Context, db *mongobase.DB, fence driver.Fence, f func(context.Context) error) error {
	return db.Transact(ctx, func(ctx context.Context) error {
		if fence != (driver.Fence{}) { // only a write conflicts with an eviction
			if err := updateLease(ctx, db, fence, bson.M{"$inc": bson.M{"transactions": int64(1)}}); err != nil {
				return err
			}
		}
		return f(ctx)
	})
}

// Join implements storeapi.Leaser.
func (s *Store) Join(ctx context.Context, m driver.Member) (f driver.Fence, err error) {
	err = s.db.runLease(ctx, "join", func(ctx context.Context, db *mongobase.DB) (err error) {
		f, err = s.watcher.Join(m, lease.RivalAge, lease.Table{
			Insert: func() (int64, []driver.Member, error) { return insertLease(ctx, db, m) },
			Remove: func(rival driver.Member) error {
				_, err := end(ctx, db, rival)
				return err
			},
		})
		return err
	})
	return f, err
}

// insertLease looks for rivals after its insert, so of two that join at once, one sees the other.
func insertLease(ctx context.Context, db *mongobase.DB, m driver.Member) (epoch int64, rivals []driver.Member, err error) {
	m.Epoch = 1 + rand.Int64N(1<<52) // epochs are only compared for equality
	err = db.Upsert(ctx, db.Relay, m.Instance, bson.M{
		"$set": bson.M{
			"epoch": m.Epoch, "beat": int64(0), "host": m.Host, "version": m.Version, "claim": m.Claim,
			"lanes": bson.A{}, "protocol": m.Protocol, "report": "",
		},
		"$currentDate": bson.M{"started_at": true, "renewed_at": true},
	})
	if err != nil {
		return 0, nil, err
	}
	all, err := leases(ctx, db)
	for _, l := range all {
		if storeapi.AreRivals(m, l.Member()) {
			rivals = append(rivals, l.Member())
		}
	}
	if len(rivals) > 0 {
		_, err = db.Relay.DeleteOne(ctx, leaseOf(m.Fence))
	}
	return m.Epoch, rivals, err
}

// Renew implements storeapi.Leaser.
func (s *Store) Renew(ctx context.Context, f driver.Fence, report string) (all []driver.Member, err error) {
	err = s.db.runLease(ctx, "renew the lease", func(ctx context.Context, db *mongobase.DB) error {
		err := updateLease(ctx, db, f, bson.M{
			"$inc": bson.M{"beat": int64(1)}, "$set": bson.M{"report": report}, "$currentDate": bson.M{"renewed_at": true},
		})
		if err == nil {
			all, err = members(ctx, db, f)
		}
		return err
	})
	return all, err
}

// Evict implements storeapi.Leaser.
func (s *Store) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (evicted bool, err error) {
	err = s.db.runLease(ctx, "evict a relay", func(ctx context.Context, db *mongobase.DB) error {
		_, err := members(ctx, db, f)
		if err == nil {
			evicted, err = end(ctx, db, dead)
		}
		return err
	})
	return evicted, err
}

// Claim implements storeapi.Leaser.
func (s *Store) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (took driver.Lanes, err error) {
	err = s.db.runLease(ctx, "claim lanes", func(ctx context.Context, db *mongobase.DB) error {
		for {
			all, err := members(ctx, db, f)
			if err != nil {
				return err
			}
			free := lanes
			for _, m := range all {
				free = free.Minus(m.Lanes)
			}
			if free.Len() == 0 {
				return nil
			}
			err = addLanes(ctx, db, f, free)
			if err == nil {
				took = free
			}
			if !mongobase.HasCode(err, mongobase.CodeDuplicateKey) { // else another relay has just taken some
				return err
			}
		}
	})
	return took, err
}

// addLanes fails while the unique index is missing or unfinished, as it is until the end of a
// restore. Nothing else would keep two relays from taking the same lanes.
func addLanes(ctx context.Context, db *mongobase.DB, f driver.Fence, lanes driver.Lanes) error {
	return db.Into(ctx, db.Relay, func(leases mongobase.Existing) error {
		// The list of indexes includes those that are being built, while a hint needs a finished one.
		if _, err := db.Relay.CountDocuments(ctx, bson.M{"lanes": 0}, options.Count().SetHint(mongobase.IndexLanes)); err != nil {
			return err
		}
		result, err := leases.UpdateOne(ctx, leaseOf(f), bson.M{"$addToSet": bson.M{"lanes": bson.M{"$each": laneList(lanes)}}}, options.UpdateOne())
		if err == nil && result.MatchedCount == 0 {
			return lease.Lost(f)
		}
		return err
	})
}

// Release implements storeapi.Leaser.
func (s *Store) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	return s.db.runLease(ctx, "release lanes", func(ctx context.Context, db *mongobase.DB) error {
		return updateLease(ctx, db, f, bson.M{"$pullAll": bson.M{"lanes": laneList(lanes)}})
	})
}

// Leave implements storeapi.Leaser.
func (s *Store) Leave(ctx context.Context, f driver.Fence) error {
	return s.db.runLease(ctx, "leave", func(ctx context.Context, db *mongobase.DB) error {
		_, err := db.Relay.DeleteOne(ctx, leaseOf(f))
		return err
	})
}

// removeGone ends the leases that nobody has renewed for a long time.
func (s *Store) removeGone(ctx context.Context, db *mongobase.DB) error {
	all, err := leases(ctx, db)
	if err != nil {
		return err
	}
	list := xslices.Map(all, mongobase.Lease.Member)
	for _, m := range s.watcher.Sweep(list, lease.GoneAge) {
		if _, err := end(ctx, db, m); err != nil {
			return err
		}
	}
	return nil
}
