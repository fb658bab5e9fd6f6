package mongobase

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// Lease is a document of the collection Relay. It lists the relay's lanes itself, so that every
// change of a lease is one atomic write, and a lane is free as soon as its owner's lease is gone.
type Lease struct {
	Instance string    `bson:"_id"`
	Epoch    int64     `bson:"epoch"`
	Beat     int64     `bson:"beat"`
	Host     string    `bson:"host"`
	Version  string    `bson:"version"`
	Claim    string    `bson:"claim"`
	Lanes    []int32   `bson:"lanes"`
	Protocol int       `bson:"protocol"`
	Report   string    `bson:"report"`
	Started  time.Time `bson:"started_at"`
	Renewed  time.Time `bson:"renewed_at"`
	// Now is the server's clock at the read. It is not stored.
	Now time.Time `bson:"now"`
}

// Leases returns all leases, oldest first. It must use find: see "Sharded clusters".
func (db *DB) Leases(ctx context.Context) ([]Lease, error) {
	fields := Ascending("epoch", "beat", "host", "version", "claim", "lanes", "protocol", "report", "started_at", "renewed_at")
	fields = append(fields, bson.E{Key: "now", Value: "$$NOW"})
	cursor, err := db.Relay.Find(ctx, bson.M{}, options.Find().SetSort(Ascending("started_at", "_id")).SetProjection(fields))
	return All[Lease](ctx, cursor, err)
}

// Member returns the relay that the lease describes.
func (l Lease) Member() driver.Member {
	m := driver.Member{
		Fence: driver.Fence{Instance: l.Instance, Epoch: l.Epoch}, Beat: l.Beat, Silent: max(l.Now.Sub(l.Renewed), 0),
		Host: l.Host, Version: l.Version, Claim: l.Claim, Protocol: l.Protocol, Report: l.Report,
	}
	for _, lane := range l.Lanes {
		m.Lanes.Add(uint8(lane))
	}
	return m
}

// Pause is a document of the collection Control.
type Pause struct {
	ID     PauseID   `bson:"_id"`
	By     string    `bson:"by"`
	Reason string    `bson:"reason"`
	Since  time.Time `bson:"since"`
	// These are the further parts of a [storeapi.Record].
	Conditions string `bson:"conditions,omitempty"`
	Overruled  string `bson:"retired,omitempty"`
}

// PauseID says what is paused.
type PauseID struct {
	Kind string `bson:"kind"`
	Name string `bson:"name"`
}

// Control returns the pause as the relay knows it.
func (p Pause) Control() storeapi.Control {
	return storeapi.Control{Kind: p.ID.Kind, Name: p.ID.Name, By: p.By, Reason: p.Reason, Since: p.Since, Conditions: p.Conditions, Overruled: p.Overruled}
}

// PauseUpdate is the update of an upsert by [PauseID]. It leaves an existing pause as it is.
func PauseUpdate(by, reason string) bson.A {
	unlessSet := func(field string, value any) bson.M { return bson.M{"$ifNull": bson.A{"$" + field, value}} }
	return bson.A{bson.M{"$set": bson.M{
		"by": unlessSet("by", Literal(by)), "reason": unlessSet("reason", Literal(reason)), "since": unlessSet("since", "$$NOW"),
	}}}
}

// Literal keeps a pipeline from reading a text that begins with "$" as the name of a field.
func Literal(value any) bson.M { return bson.M{"$literal": value} }
