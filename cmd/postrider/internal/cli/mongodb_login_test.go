//go:build unix

package cli

import (
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/mongo/mongobase"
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
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: m[1]}, {Key: "pwd", Value: canary}, {Key: "roles", Value: bson.A{m[1]}}})
	}
	return func(user string) string { return withPassword(t, server.URL(user, "shop"), canary) }
}

func TestMongoDB_GrantsSufficeAndGiveNoMore(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: "owner"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	owner := mongoEnv(server.URL("owner", "shop"))
	says(t, owner, "migrate up")
	urlOf := createMongoUsers(t, server, must(t, owner, "grants", "--writer", "app", "--relay", "courier", "--monitor", "grafana"))

	operateMongoDB(t, mongoEnv(urlOf("courier")))
	says(t, mongoEnv(urlOf("courier")), "audit --json", "courier@shop")
	says(t, mongoEnv(urlOf("courier")), "migrate status", "applied")
	says(t, mongoEnv(urlOf("app")), "write --topic orders --payload 1")
	contains(t, program(t, mongoEnv(urlOf("grafana")), "status", "--json").out, `"pending_events": 1`)

	for _, user := range []string{"app", "grafana"} {
		contains(t, fails(t, mongoEnv(urlOf(user)), "events", "--state", "pending", "--key", whisper), "postrider grants")
	}
	contains(t, fails(t, mongoEnv(urlOf("grafana")), "write", "--topic", "orders", "--payload", "1"), "postrider grants")
	contains(t, fails(t, mongoEnv(urlOf("courier")), "migrate", "up", "--prefix", "other"), "dbAdmin")
	_, err := mongotest.Open(t, urlOf("courier")).Collection("outbox_audit").DeleteMany(t.Context(), bson.M{})
	if !mongobase.HasCode(err, mongobase.CodeUnauthorized) {
		t.Errorf("an operator empties the audit: %v", err)
	}
	for _, command := range []string{"status", "migrate status", "doctor"} {
		wrong := strings.Replace(urlOf("courier"), canary, canary+"x", 1)
		contains(t, program(t, mongoEnv(wrong), strings.Fields(command)...).shown(), "check the user, the password and authSource")
	}
	says(t, owner, "relay --once")
	says(t, owner, "migrate down", "undone")
}

func TestMongoDB_ConsumeFollowsARotatedPassword(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	for _, user := range []string{"old", "new"} {
		server.Run(t, "shop", bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: canary}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	}
	file := putFile(t, t.TempDir(), "url", withPassword(t, server.URL("old", "shop"), canary))
	in, h := newInflow(t), newRecordingHandler(t, acceptAll)
	r := startConsumer(t, nil, "billing", in.url, h.url, "--database", "@"+file)
	in.send(t, "order-1", "k", "before")
	h.await(t, r, 1)
	writeFile(t, file, withPassword(t, server.URL("new", "shop"), canary))
	server.Run(t, "shop", bson.D{{Key: "dropUser", Value: "old"}})
	server.Restart() // which ends the connections that have logged in
	in.send(t, "order-2", "k", "after")
	eventually(t, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.accepted[len(h.accepted)-1].body == "after"
	}, r.errors.String)
	r.mustStop(t)
}

func TestMongoDB_DoctorSaysWhyARelayPolls(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: "owner"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"readWrite", "dbAdmin"}}})
	owner := mongoEnv(server.URL("owner", "shop"))
	says(t, owner, "migrate up")
	script := must(t, owner, "grants", "--relay", "granted") + strings.Replace(must(t, owner, "grants", "--relay", "limited"), `"changeStream",`, "", 1)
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
		file := putFile(t, t.TempDir(), "postrider.yaml", "databases: [{url: '"+urlOf(c.user)+"'"+c.setting+"}]\n")
		r := program(t, nil, "doctor", "--config", file)
		if strings.Contains(r.out, "the action changeStream") != c.finds || (r.code != 0) != c.fails {
			t.Errorf("%+v: exit code %d\n%s", c, r.code, r.shown())
		}
	}
}
