//go:build unix

package consumetest

import (
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// mongoGrant matches the two statements that give one role its privileges.
var mongoGrant = regexp.MustCompile(`(?s)if \(!db.getSiblingDB\("shop"\).getRole\("\w+"\)\) db.getSiblingDB\("shop"\).createRole\(\{"role": "(\w+)", "privileges": \[\], "roles": \[\]\}\);
db.getSiblingDB\("shop"\).grantPrivilegesToRole\("\w+", (\[.*?\n\])\);
`)

// createMongoUsers does what mongosh does with the script of "grants", and gives each role a user
// of its name. It returns a function for their URLs.
func createMongoUsers(t *testing.T, server *testenv.MongoDBServer, script string) (urlOf func(user string) string) {
	t.Helper()
	if rest := mongoGrant.ReplaceAllString(script, ""); rest != "" {
		t.Fatalf("unknown statements:\n%s", rest)
	}
	for _, m := range mongoGrant.FindAllStringSubmatch(script, -1) {
		var create bson.D
		testutil.Must(t, bson.UnmarshalExtJSON([]byte(`{"createRole": "`+m[1]+`", "roles": [], "privileges": `+m[2]+`}`), false, &create))
		server.Run(t, "shop", create)
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: m[1]}, {Key: "pwd", Value: clitest.Canary}, {Key: "roles", Value: bson.A{m[1]}}})
	}
	return func(user string) string { return clitest.WithPassword(t, server.URL(user, "shop"), clitest.Canary) }
}

func TestMongoDB_GrantsSufficeAndGiveNoMore(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: "owner"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	owner := mongoEnv(server.URL("owner", "shop"))
	says(t, owner, "migrate up")
	urlOf := createMongoUsers(t, server, clitest.Must(t, owner, "grants", "--writer", "app", "--relay", "courier", "--monitor", "grafana"))

	operateMongoDB(t, mongoEnv(urlOf("courier")))
	says(t, mongoEnv(urlOf("courier")), "audit --json", "courier@shop")
	says(t, mongoEnv(urlOf("courier")), "migrate status", "applied")
	says(t, mongoEnv(urlOf("app")), "write --topic orders --payload 1")
	clitest.Contains(t, clitest.Program(t, mongoEnv(urlOf("grafana")), "status", "--json").Out, `"pending_events": 1`)

	for _, user := range []string{"app", "grafana"} {
		clitest.Contains(t, clitest.Fails(t, mongoEnv(urlOf(user)), "events", "--state", "pending", "--key", clitest.Whisper), "postrider grants")
	}
	clitest.Contains(t, clitest.Fails(t, mongoEnv(urlOf("grafana")), "write", "--topic", "orders", "--payload", "1"), "postrider grants")
	clitest.Contains(t, clitest.Fails(t, mongoEnv(urlOf("courier")), "migrate", "up", "--prefix", "other"), "dbAdmin")
	_, err := mongotest.Open(t, urlOf("courier")).Collection("outbox_audit").DeleteMany(t.Context(), bson.M{})
	if !mongobase.HasCode(err, mongobase.CodeUnauthorized) {
		t.Errorf("an operator empties the audit: %v", err)
	}
	for _, command := range []string{"status", "migrate status", "doctor"} {
		wrong := strings.Replace(urlOf("courier"), clitest.Canary, clitest.Canary+"x", 1)
		clitest.Contains(t, clitest.Program(t, mongoEnv(wrong), strings.Fields(command)...).Shown(), "check the user, the password and authSource")
	}
	says(t, owner, "relay --once")
	says(t, owner, "migrate down", "undone")
}

func TestMongoDB_ConsumeFollowsARotatedPassword(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	for _, user := range []string{"old", "new"} {
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: clitest.Canary}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	}
	file := clitest.PutFile(t, t.TempDir(), "url", clitest.WithPassword(t, server.URL("old", "shop"), clitest.Canary))
	in, h := newInflow(t), newRecordingHandler(t, acceptAll)
	r := startConsumer(t, nil, "billing", in.url, h.url, "--database", "@"+file)
	in.send(t, "order-1", "k", "before")
	h.await(t, r, 1)
	clitest.WriteFile(t, file, clitest.WithPassword(t, server.URL("new", "shop"), clitest.Canary))
	server.Run(t, "shop", bson.D{{Key: "dropUser", Value: "old"}})
	server.Restart() // which ends the connections that have logged in
	in.send(t, "order-2", "k", "after")
	clitest.Eventually(t, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.accepted[len(h.accepted)-1].body == "after"
	}, r.Errors.String)
	r.MustStop(t)
}

func TestMongoDB_DoctorSaysWhyARelayPolls(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: "owner"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	owner := mongoEnv(server.URL("owner", "shop"))
	says(t, owner, "migrate up")
	script := clitest.Must(t, owner, "grants", "--relay", "granted") + strings.Replace(clitest.Must(t, owner, "grants", "--relay", "limited"), `"changeStream",`, "", 1)
	urlOf := createMongoUsers(t, server, script)
	for _, c := range []struct {
		user, setting string
		finds, fails  bool
	}{
		{"granted", ", read: tail", false, false},
		{"limited", "", true, false},
		{"limited", ", read: tail", true, true},
		{"limited", ", read: poll", false, false},
	} {
		file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{url: '"+urlOf(c.user)+"'"+c.setting+"}]\n")
		r := clitest.Program(t, nil, "doctor", "--config", file)
		if strings.Contains(r.Out, "the action changeStream") != c.finds || (r.Code != 0) != c.fails {
			t.Errorf("%+v: exit code %d\n%s", c, r.Code, r.Shown())
		}
	}
}
