package mongoconn_test

import (
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/mongoconn"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestIntake_StoresTheLargestRowsAndRejectsAnInvalidOne(t *testing.T) {
	tier.Full(t)
	ctx := t.Context()
	_, url := mongotest.Migrated(t)
	conn := mongoconn.New(func() (string, error) { return url, nil }, outbox.Names{})
	defer conn.Close()
	maxPayload, err := conn.MaxPayload(ctx)
	testutil.Must(t, err)
	store := func(id string, rows ...dbapi.Row) error {
		_, err := conn.Store(ctx, dbapi.Batch{Consumer: "billing", Messages: []dbapi.Message{{ID: id, Rows: rows}}})
		return err
	}
	large := outbox.Event{ID: outbox.NewID(), Topic: "received", Payload: make([]byte, maxPayload), Headers: map[string]string{"h": strings.Repeat("x", 128<<10)}}
	testutil.Must(t, store("large", dbapi.Row{Event: large}, dbapi.Row{Event: large, Cause: "part 1"}, dbapi.Row{Event: large, Cause: "part 2"}))
	if err := store("invalid", dbapi.Row{Event: outbox.Event{Key: "private"}}); !errclass.IsRejected(err) || strings.Contains(err.Error(), "private") {
		t.Errorf("a row without a topic: %v", err)
	}

	o := operate.New(conn.Backend(), false)
	plan, err := o.Plan(ctx, operate.RetryDead, operate.Filter{})
	testutil.Must(t, err)
	op, err := o.Start(ctx, plan, operate.Actor{Name: "ann"})
	testutil.Must(t, err)
	_, err = o.Run(ctx, op.ID, operate.Actor{Name: "ann"}, operate.Pace{})
	testutil.Must(t, err)
	if n, err := conn.Backlog(ctx, 10); err != nil || n != 3 || plan.Sample[0].Cause != "part 1" || plan.Sample[0].CauseClass != "permanent" {
		t.Errorf("a backlog of %d, %v, after a retry of %+v", n, err, plan.Sample)
	}
}

func TestWriter_CommitsOnceThroughFaults(t *testing.T) {
	tier.Full(t)
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	url := server.Database(t)
	conn := mongoconn.New(func() (string, error) { return url, nil }, outbox.Names{})
	defer conn.Close()
	_, err := conn.Migrator(dbapi.MigrateOptions{}).Up(t.Context())
	testutil.Must(t, err)
	w, err := conn.Writer(0)
	testutil.Must(t, err)
	for i, fault := range []bson.M{
		{"failCommands": bson.A{"insert"}, "errorCode": 112},
		{"failCommands": bson.A{"commitTransaction"}, "errorCode": 251},
		{"failCommands": bson.A{"commitTransaction"}, "writeConcernError": bson.M{"code": 64, "errmsg": "timed out"}},
	} {
		server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 2}}, {Key: "data", Value: fault}})
		tx, err := w.Write(t.Context(), outbox.Event{Topic: "orders"})
		testutil.Must(t, err)
		testutil.Must(t, tx.Commit())
		if n, err := conn.Backlog(t.Context(), 10); err != nil || n != i+1 {
			t.Fatalf("%d events after %v, %v", n, fault, err)
		}
	}
}
