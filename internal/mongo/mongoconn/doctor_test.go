package mongoconn_test

import (
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/mongo/mongoconn"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestChecker_BranchesNeedToUpdateTheVersion(t *testing.T) {
	tier.Full(t)
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	problems := func(user string, roles ...any) (all string) {
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A(roles)}})
		conn := mongoconn.New(func() (string, error) { return server.URL(user, "shop"), nil }, outbox.Names{})
		defer conn.Close()
		if user == "owner" {
			_, err := conn.Migrator(dbapi.MigrateOptions{}).Up(t.Context())
			testutil.Must(t, err)
		}
		checks, err := conn.Checker().Checks(doctor.Database{Branched: true})
		testutil.Must(t, err)
		for _, check := range checks {
			if check.Name == doctor.BranchesCheck {
				findings, err := check.Run(t.Context())
				testutil.Must(t, err)
				for _, f := range findings {
					all += f.Problem
				}
			}
		}
		return all
	}
	if found := problems("owner", "readWrite", "dbAdmin"); found != "" {
		t.Errorf("with the privilege: %s", found)
	}
	if found := problems("reader", "read"); !strings.Contains(found, "outbox_version") {
		t.Errorf("without the privilege: %q", found)
	}
}
