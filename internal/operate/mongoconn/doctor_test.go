package mongoconn_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/mongoconn"
	"github.com/postrider/postrider/internal/operate/mongoops"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mongodb"
)

func TestSetup_AConversionNeedsToUpdateTheVersion(t *testing.T) {
	tier.Full(t)
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	connect := func(user string, roles ...any) *mongodb.Store {
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A(roles)}})
		store, err := mongodb.New(mongodb.Config{URL: server.URL(user, "shop")})
		testutil.Must(t, err)
		t.Cleanup(func() { store.Close() })
		return store
	}
	problems := func(store *mongodb.Store) (all string) {
		for _, f := range doctor.Examine(t.Context(), doctor.Database{Store: store}).Findings {
			if f.Check == "setup" {
				all += f.Problem + " " + f.Hint
			}
		}
		return all
	}
	var settles bson.A
	for _, name := range []string{"outbox", "outbox_session"} {
		settles = append(settles, bson.M{"resource": bson.M{"db": "shop", "collection": name}, "actions": bson.A{"update", "remove"}})
	}
	server.Run(t, "shop", bson.D{{Key: "createRole", Value: "settles"}, {Key: "roles", Value: bson.A{"read"}}, {Key: "privileges", Value: settles}})
	owner, limited := connect("owner", "readWrite", "dbAdmin"), connect("limited", "settles")
	conn := mongoconn.New(func() (string, error) { return server.URL("owner", "shop"), nil }, outbox.Names{})
	defer conn.Close()
	_, err := conn.Migrator(dbapi.MigrateOptions{}).Up(t.Context())
	testutil.Must(t, err)

	if found := problems(owner); found != "" {
		t.Errorf("with the privilege: %s", found)
	}
	if found := problems(limited); !strings.Contains(found, "outbox_version") || !strings.Contains(found, "postrider grants") {
		t.Errorf("without the privilege: %q", found)
	}
	testutil.Must(t, owner.Convert(t.Context()))
	if found := problems(limited); found != "" {
		t.Errorf("without the privilege, after the conversion: %s", found)
	}
}

func TestWithoutAMajority_EventsAreCountedAndDoctorSaysWhyTheyWait(t *testing.T) {
	tier.Full(t)
	set := testenv.StartMongoDBSet(t)
	url := set.Database()
	conn := mongoconn.New(func() (string, error) { return url, nil }, outbox.Names{})
	defer conn.Close()
	_, err := conn.Migrator(dbapi.MigrateOptions{}).Up(t.Context())
	testutil.Must(t, err)
	db, err := mongobase.Connect(t.Context(), url, mongobase.Options{})
	testutil.Must(t, err)
	defer db.Close()
	primary := set.Primary()
	for _, member := range set.Members {
		if member != primary { // a locked member still votes, as an arbiter does
			member.Run(t, "admin", bson.D{{Key: "fsync", Value: 1}, {Key: "lock", Value: true}})
			defer member.Run(t, "admin", bson.D{{Key: "fsyncUnlock", Value: 1}})
		}
	}
	alone := db.Outbox.Clone(options.Collection().SetWriteConcern(writeconcern.W1()))
	_, err = alone.InsertOne(t.Context(), bson.M{"seq": bson.Timestamp{}, "topic": "t"}, options.InsertOne().SetBypassDocumentValidation(true))
	testutil.Must(t, err)

	counted, err := db.Report(t.Context())
	testutil.Must(t, err)
	source := func(ctx context.Context, f func(context.Context, *mongobase.DB) error) error { return f(ctx, db) }
	viewed, err := mongoops.New(source).Monitor().Health(t.Context())
	testutil.Must(t, err)
	if counted.PendingEvents != 1 || viewed.PendingEvents != 1 {
		t.Errorf("the report has %d pending events and the health view %d, want 1", counted.PendingEvents, viewed.PendingEvents)
	}
	checks, err := conn.Checker().Checks(doctor.Database{})
	testutil.Must(t, err)
	members := checks[slices.IndexFunc(checks, func(c doctor.Check) bool { return c.Name == "members" })]
	testutil.Eventually(t, "doctor names the majority", func() bool {
		findings, err := members.Run(t.Context())
		return err == nil && strings.Contains(fmt.Sprint(findings), "do not reach a majority")
	})
}
