package costtest

import (
	"fmt"
	"io"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/test/testutil"
)

// MongoDB returns a meter, and the URL to use in place of url, which names the primary. admin is that
// database on another client. Of each operation, the meter counts the examined keys or documents,
// whichever are more. The driver's monitoring adds a round trip every few seconds.
func MongoDB(t testing.TB, admin *mongo.Database, url string) (_ Meter, metered string) {
	t.Helper()
	profile := admin.Collection("system.profile")
	testutil.Must(t, admin.CreateCollection(t.Context(), profile.Name(), options.CreateCollection().SetCapped(true).SetSizeInBytes(1<<30)))
	w := &wire{copyReplies: io.Copy}
	var seen int64
	return func(t testing.TB, f func()) Cost {
		t.Helper()
		testutil.Must(t, admin.RunCommand(t.Context(), bson.M{"profile": 2}).Err())
		cost := w.measure(f)
		testutil.Must(t, admin.RunCommand(t.Context(), bson.M{"profile": 0}).Err())
		var operations []struct {
			Keys      int64    `bson:"keysExamined"`
			Documents int64    `bson:"docsExamined"`
			Plan      string   `bson:"planSummary"`
			Command   bson.Raw `bson:"command"`
		}
		cursor, err := profile.Find(t.Context(), bson.M{}, options.Find().SetSkip(seen))
		testutil.Must(t, err)
		testutil.Must(t, cursor.All(t.Context(), &operations))
		seen += int64(len(operations))
		for _, op := range operations {
			cost.addScan(max(op.Keys, op.Documents), func() string { return fmt.Sprintf("%.100s in %.200s", op.Plan, op.Command) })
		}
		return cost
	}, w.listen(t, url, map[string]string{"directConnection": "true"})
}
