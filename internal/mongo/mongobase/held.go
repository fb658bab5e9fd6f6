package mongobase

import (
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/naming"
	"github.com/postrider/postrider/relay/driver"
)

// # Held copies
//
// A held copy is stored with the lane after its own, because the fifth release looks for it there.

// CopyPattern matches the topic of a copy.
func CopyPattern() bson.Regex { return bson.Regex{Pattern: naming.CopyTopic("", ".")} }

// LaneWhenHeld is the expression for the lane of a document that an update holds.
func LaneWhenHeld() bson.M {
	shifts := bson.M{"$and": bson.A{
		bson.M{"$not": "$held"},
		bson.M{"$isNumber": "$lane"},
		bson.M{"$regexMatch": bson.M{"input": "$topic", "regex": CopyPattern()}},
	}}
	return bson.M{"$cond": bson.A{shifts, bson.M{"$mod": bson.A{bson.M{"$add": bson.A{"$lane", 1}}, 256}}, "$lane"}}
}

// LanesOfHeldCopies returns the lanes with which the held copies of some lanes are stored.
func LanesOfHeldCopies(lanes driver.Lanes) (stored driver.Lanes) {
	for _, lane := range lanes.List() {
		stored.Add(lane + 1)
	}
	return stored
}

// shifted reports whether the event is a held copy of a lane.
func (e *Event) shifted(lane int) bool {
	_, branch := naming.CutBranch(e.Topic)
	return branch != "" && e.Held != "" && e.Lane == (lane+1)%256
}
