package mongobase

import (
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
)

// Latest returns a collection that also reads what no majority has yet. It is for counts: an
// application can go on committing without a majority, and those events are the late ones.
func Latest(c *mongo.Collection) *mongo.Collection {
	return c.Clone(options.Collection().SetReadConcern(readconcern.Local()))
}

// lastWrite has the times, to the second, of a primary's last write and of the last that a majority has.
type lastWrite struct {
	Own      time.Time `bson:"lastWriteDate"`
	Majority time.Time `bson:"majorityWriteDate"`
}

// lacksMajority reports whether writes have waited for a majority for longer than replication takes.
func (w lastWrite) lacksMajority(now time.Time) bool {
	const (
		replication = 5 * time.Second
		// An idle primary writes every ten seconds, so two successive writes are closer than this.
		idle = 30 * time.Second
	)
	if w.Majority.IsZero() || !w.Majority.Before(w.Own) {
		return false
	}
	return now.Sub(w.Own) > replication || w.Own.Sub(w.Majority) > idle
}
