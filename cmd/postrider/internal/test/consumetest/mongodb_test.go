//go:build unix

package consumetest

import (
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/dns"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func mongoEnv(url string) []string {
	return []string{"POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=stdout:"}
}

// says runs a command that has to succeed and to print the texts.
func says(t *testing.T, env []string, command string, wants ...string) string {
	t.Helper()
	out := clitest.Must(t, env, strings.Fields(command)...)
	clitest.Contains(t, out, wants...)
	return strings.TrimSpace(out)
}

func TestMongoDB_QuickStartOfTheREADME(t *testing.T) {
	t.Parallel()
	server, dir := testenv.MongoDB(t), t.TempDir()
	// The driver passes over a host that is down.
	url := strings.Replace(server.Database(t), server.Addr(), server.Addr()+","+clitest.ClosedPort(t), 1)
	script := strings.Replace(clitest.CodeBlock(t, "README.md", "postrider init"), "sqlite:app.db", "'"+url+"'", 1)
	clitest.Contains(t, clitest.Paste(t, dir, script), `"payload":42`, "delivered 1 event", "collections are up to date")
	clitest.Contains(t, clitest.ReadFile(t, filepath.Join(dir, "postrider.yaml")), url)
}

// The driver's resolver is replaced, so the test cannot be parallel. The driver accepts only members
// in the parent domain of the URL's host, and 127.0.0.1 passes for one in "0.0.1".
func TestMongoDB_FindsItsServersThroughSRVRecords(t *testing.T) {
	tier.Full(t)
	member := netip.MustParseAddrPort(testenv.StartMongoDB(t, testenv.MongoDBConfig{}).Addr())
	before := *dns.DefaultResolver
	t.Cleanup(func() { *dns.DefaultResolver = before })
	dns.DefaultResolver.LookupTXT = func(string) ([]string, error) { return []string{"replicaSet=rs0"}, nil }
	dns.DefaultResolver.LookupSRV = func(_, _, name string) (string, []*net.SRV, error) {
		if name != "cluster.0.0.1" {
			return "", nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
		}
		return "", []*net.SRV{{Target: member.Addr().String(), Port: member.Port()}}, nil
	}
	env := mongoEnv("mongodb+srv://cluster.0.0.1/shop?tls=false")
	says(t, env, "migrate up")
	says(t, env, "relay --once", says(t, env, "write --topic orders --payload 1"))
	clitest.Contains(t, clitest.Fails(t, mongoEnv("mongodb+srv://app:"+clitest.Canary+"@other.0.0.1/shop"), "status"), "check the URL's host name")
}

func TestMongoDB_VerifyFindsNothingLostInventedOrReordered(t *testing.T) {
	t.Parallel()
	url := testenv.MongoDB(t).Database(t)
	env := append(mongoEnv(url), "POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_RELAY__LEASE=2s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=1s") // each takeover waits for the lease
	says(t, env, "verify --events 120 --kills 2 --timeout 15m --broker file:"+filepath.Join(t.TempDir(), "out"),
		"written=120 kills=2 received=", " distinct=120 lost=0 invented=0 out_of_order=0")
	requireNoCollections(t, url)
}

func requireNoCollections(t *testing.T, url string) {
	t.Helper()
	left, err := mongotest.Open(t, url).ListCollectionNames(t.Context(), bson.M{"name": bson.M{"$ne": "system.views"}})
	if err != nil || len(left) > 0 {
		t.Errorf("collections left: %v, %v", left, err)
	}
}

// operateMongoDB takes an event through every state, as a relay's user may.
func operateMongoDB(t *testing.T, env []string) {
	t.Helper()
	id := says(t, env, `write --topic orders --key 17 --payload {"n":1}`)
	says(t, env, "events --state pending", id)
	says(t, env, "pause --topic orders --by carol")
	says(t, env, "why "+id, "paused")
	clitest.Contains(t, clitest.Program(t, env, "status", "--json").Out, `"pending_events": 1`, `"orders"`)
	says(t, env, "resume --topic orders --by carol")
	says(t, env, "cancel --key 17 --by carol --yes")
	says(t, env, "dead show "+id, "cancelled")
	says(t, env, "dead retry --topic orders --by carol --yes")
	says(t, env, "relay --dry-run", "orders")
	says(t, env, "relay --once", id)
	says(t, env, "why "+id, "delivered")
	says(t, env, "replay --topic orders --by carol --yes")

	r := clitest.StartRelay(t, env)
	tail := clitest.StartWatcher(t, env)
	api := "http://" + clitest.AdminAddress(t, r) + "/api/"
	clitest.Answers(t, api+"events?database=default&state=delivered", id)
	clitest.Answers(t, api+"doctor", "backlog")
	says(t, env, "status", "256")
	tail.Await(t, says(t, env, "write --topic live --payload 1"))
	tail.Stop()
	r.MustStop(t)

	says(t, env, "prune --id "+id+" --by carol --yes")
	says(t, env, "prune --until 0s --by carol --yes")
	says(t, env, "operations list", "replay", "finished")
	says(t, env, "audit", "carol", "resume")
	says(t, env[:1], "doctor", "fewer than three members", "setup, backlog, members")
}

func TestMongoDB_CommandsAndThePageWork(t *testing.T) {
	t.Parallel()
	url := testenv.MongoDB(t).Database(t)
	env := mongoEnv(url)
	clitest.Contains(t, clitest.Fails(t, env, "migrate", "status"), "missing")
	for _, command := range []string{"write --topic orders --payload 1", "status", "relay --once", "events --state pending", "audit", "tail", "pause --topic orders --by carol", "inbox forget --consumer billing 1"} {
		clitest.Contains(t, clitest.Program(t, env, strings.Fields(command)...).Shown(), "postrider migrate up")
	}
	says(t, env, "migrate up", "ran 00001_outbox", "ran 00002_inbox")
	says(t, env, "migrate status", "applied")
	operateMongoDB(t, env)
	says(t, env, "inbox forget --consumer billing 1", "forgot 0 of 1")
	says(t, env, "inbox prune --consumer billing --redelivery 1h", "removed 0")
	says(t, env, "migrate down", "undone 00001_outbox")
	requireNoCollections(t, url)
}

func TestMongoDB_DoctorFindsWhatLosesEvents(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	url := server.Database(t)
	db := mongotest.Open(t, url)
	says(t, mongoEnv(url), "migrate up")
	says(t, mongoEnv(url)[:1], "doctor", "durability, clock")
	server.Run(t, "admin", bson.D{{Key: "setDefaultRWConcern", Value: 1}, {Key: "defaultWriteConcern", Value: bson.M{"w": 1}}})
	var current struct{ Config bson.M }
	testutil.Must(t, bson.Unmarshal(server.Run(t, "admin", bson.D{{Key: "replSetGetConfig", Value: 1}}), &current))
	current.Config["writeConcernMajorityJournalDefault"] = false
	server.Run(t, "admin", bson.D{{Key: "replSetReconfig", Value: current.Config}, {Key: "force", Value: true}})
	testutil.Must(t, db.RunCommand(t.Context(), bson.D{{Key: "createIndexes", Value: "outbox"}, {Key: "indexes", Value: bson.A{
		bson.M{"name": "expiry", "key": bson.M{"created_at": 1}, "expireAfterSeconds": 60},
		bson.M{"name": "once", "key": bson.M{"event_id": 1}, "unique": true},
	}}}).Err())
	clitest.Contains(t, clitest.Fails(t, mongoEnv(url)[:1], "doctor"), `the TTL index "expiry"`, `the unique index "once"`, "dropIndex", "JournalDefault is off", "is not majority")
}

func TestMongoDB_Bench(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url := testenv.MongoDB(t).Database(t)
	env := append(mongoEnv(url), "POSTRIDER_BROKER=file:"+filepath.Join(t.TempDir(), "out"))
	says(t, env, "bench drain --events 50 --history 20 --held 20 --old-snapshot", "ratio")
	says(t, env, "bench latency --duration 50ms", "p99")
	says(t, env, "bench write --duration 30ms --writers 2", "ratio")
	says(t, env, "bench write --duration 30ms --writers 2 --business", "ratio")
	requireNoCollections(t, url)
}

func TestMongoDB_ConsumeStoresEachEventOnceAndKeepsDeadLetters(t *testing.T) {
	t.Parallel()
	env := mongoEnv(testenv.MongoDB(t).Database(t))[:1]
	var fixed atomic.Bool
	in, h := newInflow(t), newRecordingHandler(t, func(body string) int {
		if body == "poison" && !fixed.Load() {
			return http.StatusConflict
		}
		return http.StatusOK
	})
	in.publish(t, "s", "no event", "ce-specversion", "0.3")
	in.send(t, "order-1", "k", "\x00\xff", "tenant", "acme")
	in.send(t, "order-1", "k", "again")
	in.send(t, "order-2", "k", "poison")
	in.send(t, "order-3", "k", "behind")
	r := startConsumer(t, env, "billing", in.url, h.url+"?reject_statuses=409", "--max-attempts", "1")
	got := h.await(t, r, 2)
	got[0].expect(t, "\x00\xff", "ce-id", "order-1", "ce-subject", "k", "tenant", "acme")
	got[1].expect(t, "behind")
	clitest.Eventually(t, func() bool {
		dead := says(t, env, "dead list --consumer billing")
		return strings.Contains(dead, "409") && strings.Contains(dead, "not a CloudEvent")
	}, r.Errors.String)
	fixed.Store(true)
	says(t, env, "dead retry --id order-2 --yes --consumer billing")
	h.await(t, r, 3)[2].expect(t, "poison", "ce-generation", "1")
	r.MustStop(t)
}

func TestMongoDB_RefusesAStandaloneServerAndAdoption(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	standalone := mongoEnv(testenv.StartMongoDB(t, testenv.MongoDBConfig{Standalone: true}).Database(t))
	for _, command := range []string{"migrate up", "write --topic orders --payload 1", "relay --once", "doctor"} {
		clitest.Contains(t, clitest.Fails(t, standalone, strings.Fields(command)...), "standalone", "--replSet")
	}
	clitest.Complains(t, mongoEnv(testenv.MongoDB(t).Database(t)), clitest.ExitMistake, []string{"cannot adopt", "migrate up"}, "adopt", "--table", "events")
}

// None of these commands connects or resolves a name.
func TestMongoDB_RefusesWhatItCannotDo(t *testing.T) {
	t.Parallel()
	login := "app:" + clitest.Canary + "@"
	for url, want := range map[string]string{
		"mongodb://" + login + "127.0.0.1:1,127.0.0.1:2":                "no database in the URL",
		"mongodb://" + login + "127.0.0.1:1/admin":                      "MongoDB's own databases",
		"mongodb://app:" + clitest.Canary + "/@@127.0.0.1:1/shop":       "percent-encoded",
		"mongodb://" + login + "127.0.0.1:1/shop?tls=" + clitest.Canary: "option 1 of the URL is not valid",
		"mongodb+srv://" + login + "cluster.db.invalid:27017/shop":      "one host name and no port",
		"mongodb+srv://" + login + "a.db.invalid,b.db.invalid/shop":     "one host name and no port",
	} {
		clitest.Complains(t, mongoEnv(url), clitest.ExitMistake, []string{want}, "config", "print")
	}
	srv := mongoEnv("mongodb+srv://" + login + "cluster.db.invalid/shop?authSource=admin")
	says(t, srv, "config print", "mongodb+srv://***", "admin:")
	says(t, srv, "grants --writer app", `"db":"shop"`)

	env := mongoEnv("mongodb://" + login + "127.0.0.1:1,127.0.0.1:2/shop")
	for command, want := range map[string]string{
		"migrate print":                                 "no migration script",
		"status --schema tenant_*":                      "PostgreSQL",
		"status --prefix system.x":                      "MongoDB refuses",
		"relay --broker sql+mongodb://127.0.0.1:1/shop": "no adapter for sql+mongodb",
	} {
		clitest.Complains(t, env, clitest.ExitMistake, []string{want}, strings.Fields(command)...)
	}
	for setting, want := range map[string]string{
		"doorbell: on":     "change stream",
		"claim: competing": "no competing claims",
		"aws_iam: true":    "have IAM logins",
		"direct_url: 'mongodb://127.0.0.1:1/shop'": "no pooler",
		"table: events, columns: debezium":         "cannot adopt",
	} {
		file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{url: 'mongodb://127.0.0.1:1/shop', "+setting+"}]\n")
		clitest.Complains(t, nil, clitest.ExitMistake, []string{want}, "relay", "--once", "--broker", "stdout:", "--config", file)
	}
}

func TestMongoDB_TailsUnlessReadIsSet(t *testing.T) {
	t.Parallel()
	printed := func(database string) string {
		return clitest.Must(t, nil, "config", "print", "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{"+database+"}]\n"))
	}
	const url = "url: 'mongodb://127.0.0.1:1/shop'"
	if text := printed(url); strings.Contains(text, " read:") {
		t.Errorf("the printed configuration fixes the mode:\n%s", text)
	}
	clitest.Contains(t, printed(url+", read: poll"), "read: poll")
	clitest.Contains(t, printed(url+", read: tail"), "read: tail")
	clitest.Contains(t, printed("url: 'postgres://127.0.0.1:1/shop'"), "read: poll")

	env := mongoEnv(testenv.MongoDB(t).Database(t))
	says(t, env, "migrate up")
	r := clitest.StartCommand(t, env, "relay", "--broker", "stdout:")
	clitest.Eventually(t, func() bool {
		return strings.Contains(clitest.Program(t, env, "status", "--json").Out, `"read": "tail"`)
	}, r.Errors.String)
	r.MustStop(t)
}

func TestMongoDB_ATTLIndexFailsStatusAndDoctor(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db, url := mongotest.Migrated(t)
	env := mongoEnv(url)[:1]
	expire := func(collection string) {
		index := bson.M{"name": "expiry", "key": bson.M{"created_at": 1}, "expireAfterSeconds": 60}
		testutil.Must(t, db.RunCommand(t.Context(), bson.D{{Key: "createIndexes", Value: collection}, {Key: "indexes", Value: bson.A{index}}}).Err())
	}
	expire("outbox_delivered")
	says(t, env, "status")
	for _, collection := range []string{"outbox", "outbox_dead"} {
		expire(collection)
		problem := `the TTL index "expiry" of collection "` + collection + `" deletes the documents`
		clitest.Contains(t, clitest.Fails(t, env, "status"), "Events can be lost", problem, "dropIndex")
		clitest.Contains(t, clitest.Fails(t, env, "doctor"), problem, "dropIndex")
	}
}

func TestMongoDB_TakesAURLOfCompass(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db, _ := mongotest.Migrated(t)
	env := mongoEnv("mongodb://" + testenv.MongoDB(t).Addr() + "/?authMechanism=DEFAULT&directConnection=true")
	clitest.Complains(t, env, clitest.ExitMistake, []string{"no database in the URL", "--schema"}, "status")
	schema := " --schema " + db.Name()
	says(t, env, "relay --once"+schema, says(t, env, "write --topic orders --payload 1"+schema))
	clitest.Complains(t, mongoEnv("mongodb://app:<db_password>@127.0.0.1:1/shop"), clitest.ExitMistake, []string{"placeholder"}, "config", "print")
}
