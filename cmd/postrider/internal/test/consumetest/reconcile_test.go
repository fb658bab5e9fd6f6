//go:build unix

package consumetest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/cmd/postrider/internal/reconcile"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

var reconcileDatabases = map[string]func(*testing.T) clitest.Database{
	"postgres": clitest.NewPG, "mariadb": clitest.NewMariaDB, "sqlite": clitest.NewFileDB,
	"mysql":   func(t *testing.T) clitest.Database { return clitest.Database{URL: testenv.MySQL(t).Database(t)} },
	"mongodb": func(t *testing.T) clitest.Database { return clitest.Database{URL: testenv.MongoDB(t).Database(t)} },
}

type reconcileOutput struct {
	Report    reconcile.Report
	Operation operate.Operation
}

// lossyStream carries eight events to the consumer "billing", and loses three. Their payloads are
// the numbers from 1, and the handler refuses the number 2.
type lossyStream struct {
	inflow
	mu      sync.Mutex
	handled []string
}

const lossyEvents = 8

func (s *lossyStream) handle(payload string) error {
	if payload == "2" {
		return relay.Permanent(errors.New("refused"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handled = append(s.handled, payload)
	return nil
}

func (s *lossyStream) startCommand(t *testing.T, d clitest.Database) {
	h := newRecordingHandler(t, func(body string) int {
		if s.handle(body) != nil {
			return neverRetry
		}
		return http.StatusOK
	})
	startConsumer(t, d.Env(), "billing", s.url, h.url)
}

func (s *lossyStream) startLibrary(t *testing.T, d clitest.Database) {
	d.Migrated(t)
	client, err := nats.New(nats.Config{URL: testenv.NATS(t).URL(), Stream: s.stream, Consumer: "billing"})
	testutil.Must(t, err)
	cfg := consumer.Config{Name: "billing", Client: client, Concurrency: 1}
	if scheme, _, _ := strings.Cut(d.URL, ":"); scheme == "mongodb" {
		cfg.Handler = mongoinbox.Handler(mongotest.Open(t, d.URL), func(_ context.Context, _ *mongo.Session, e consumer.Event) error { return s.handle(string(e.Payload)) })
	} else {
		cfg.Dialect = outbox.Dialect(scheme)
		cfg.Handler = consumer.SQL(d.Connect(t), func(_ context.Context, _ *sql.Tx, e consumer.Event) error { return s.handle(string(e.Payload)) })
	}
	c, err := consumer.New(cfg)
	testutil.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- c.Run(t.Context()) }()
	t.Cleanup(func() {
		defer closeSource(client)
		testutil.Must(t, <-done)
	})
}

// loseAndRepair takes a producer whose events are written, and a function that starts the consumer.
func (s *lossyStream) loseAndRepair(t *testing.T, env []string, d clitest.Database, start func(*testing.T, clitest.Database)) {
	env = append(env, "POSTRIDER_BROKER="+testenv.NATS(t).URL())
	clitest.Must(t, env, "relay", "--once")
	stream, err := s.js.Stream(t.Context(), s.stream)
	testutil.Must(t, err)
	var lost []string
	for _, sequence := range []uint64{3, 4, lossyEvents} {
		m, err := stream.GetMsg(t.Context(), sequence)
		testutil.Must(t, err)
		testutil.Must(t, stream.DeleteMsg(t.Context(), sequence))
		lost = append(lost, m.Header.Get("ce-id"))
	}
	start(t, d)

	args := []string{"reconcile", "--consumer", "billing", "--consumer-database", d.URL, "--since", "24h", "--grace", "0s"}
	await := func(code int, want reconcile.Counts) (got reconcileOutput) {
		var r clitest.Result
		clitest.Eventually(t, func() bool {
			if r = clitest.Program(t, env, append(args, "--json")...); r.Out != "" {
				clitest.DecodeJSON(t, r.Out, &got)
			}
			return r.Code == code && got.Report.Counts == want
		}, func() string { return r.Shown() }) //nolint:gocritic // the method value would bind r before it is set
		return got
	}
	got := await(clitest.ExitFailed, reconcile.Counts{Checked: lossyEvents, Applied: 4, Dead: 1, Missing: 3})
	if !slices.EqualFunc(got.Report.MissingEvents, lost, func(e operate.Event, id string) bool { return e.Identity == id }) {
		t.Fatalf("missing are %+v, want %v", got.Report.MissingEvents, lost)
	}
	clitest.Contains(t, clitest.Fails(t, env, args...), append(lost, "missing=3", "--repair")...)
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, env, append(args, "--consumer", "biling", "--repair")...).Errors, `the inbox has "billing";`)

	watch := startWatch(t, env, args...)
	watch.await(t, func(g gauges) bool { return g.missing == 3 && g.unknown == 0 })
	lostAt := got.Report.MissingEvents[0].At
	if proven := watch.read(t).proven; proven.After(lostAt) {
		t.Errorf("all is proven until %v, and an event of %v is missing", proven, lostAt)
	}

	clitest.DecodeJSON(t, clitest.Must(t, env, append(args, "--repair", "--json")...), &got)
	if got.Operation.Done != 3 {
		t.Fatalf("the repair is %+v", got.Operation)
	}
	clitest.Contains(t, clitest.Must(t, env, append(args, "--repair")...), "in_flight=3 dead=1 missing=0")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, env, "relay", "--once").Shown(), "delivered 3 events")
	await(clitest.ExitFine, reconcile.Counts{Checked: lossyEvents, Applied: 7, Dead: 1})
	watch.await(t, func(g gauges) bool { return g.missing == 0 && g.unknown == 0 && g.proven.After(lostAt) })
	if watch.MustStop(t); strings.Contains(watch.Errors.String(), "as after a restore") {
		t.Errorf("nothing was restored:\n%s", watch.Errors)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := strings.Join(s.handled, " "); got != "1 5 6 7 3 4 8" {
		t.Errorf("the handler has applied %s", got)
	}
}

func TestReconcile_NamesAndRepairsMessagesDeletedAtTheBroker(t *testing.T) {
	t.Parallel()
	kinds := []string{"postgres", "mongodb", "mariadb", "mysql", "sqlite"}
	for i, from := range kinds {
		to := kinds[(i+1)%len(kinds)]
		for _, with := range []string{"consume", "library"} {
			t.Run(from+" to "+with+" on "+to, func(t *testing.T) {
				t.Parallel()
				if !slices.Contains([]string{"consume postgres", "library mongodb", "library mariadb"}, with+" "+to) {
					tier.Full(t)
				}
				s, env := &lossyStream{inflow: newInflow(t)}, reconcileDatabases[from](t).Migrated(t).Env()
				for n := range lossyEvents {
					clitest.Must(t, env, "write", "--topic", s.stream+".orders", "--key", "k", "--payload", strconv.Itoa(n+1))
				}
				start := s.startCommand
				if with == "library" {
					start = s.startLibrary
				}
				s.loseAndRepair(t, env, reconcileDatabases[to](t), start)
			})
		}
	}
}

// adoptedProducer returns the environment of a table whose events have ids that are no UUIDs.
func adoptedProducer(t *testing.T, d clitest.Database, topic, sent string) []string {
	d.CreateFile(t)
	d.Exec(t, `CREATE TABLE events (id INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT, entity TEXT, body TEXT,
		created_at DATETIME DEFAULT CURRENT_TIMESTAMP, sent_at DATETIME)`)
	for n := range lossyEvents {
		d.Exec(t, fmt.Sprintf("INSERT INTO events (topic, entity, body) VALUES ('%s', 'k', '%d')", topic, n+1))
	}
	env := []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(
		"databases: [{name: shop, url: %q, table: events, columns: {id: id, topic: '{topic}', key: '{entity}', payload: body, created_at: created_at, sent: %s}}]", d.URL, sent))}
	clitest.Must(t, env, "migrate", "up")
	return env
}

const markedAsSent = "{as: time, column: sent_at}"

func TestReconcile_RepairsFromAnAdoptedTable(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	for name, sent := range map[string]string{"marked": markedAsSent, "deleted": "{as: delete}"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &lossyStream{inflow: newInflow(t)}
			s.loseAndRepair(t, adoptedProducer(t, clitest.NewFileDB(t), s.stream+".orders", sent), clitest.NewFileDB(t), s.startCommand)
		})
	}
}

func TestReconcile_AnIDThatIsNoUUIDCountsWithItsSource(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env := adoptedProducer(t, d, "orders", markedAsSent)
	clitest.Must(t, env, "relay", "--once", "--broker", "stdout:")
	var listed struct{ Events []operate.Event }
	clitest.DecodeJSON(t, clitest.Must(t, env, "events", "--state", "delivered", "--json"), &listed)
	for i, source := range []string{"", "postrider/shop ", "postrider/other ", "unknown ", "orders#digest-7de598b3ff8a99638e1f9bf49260baa0 "} {
		d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '"+source+listed.Events[i].Identity+"')")
	}
	clitest.Contains(t, clitest.Fails(t, env, "reconcile", "--consumer", "billing", "--grace", "0s", "--repair"),
		"applied=4 in_flight=0 dead=0 missing=3 unknown=1", "from another source", "done=3", "cannot tell whether")
}

func TestReconcile_CannotTellInATableWithoutTimes(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	d.CreateFile(t)
	d.Exec(t, `CREATE TABLE events (id TEXT PRIMARY KEY, seq INTEGER, body TEXT, sent BOOLEAN);
		INSERT INTO events VALUES ('a', 1, '1', true), ('b', 2, '2', true)`)
	env := []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(
		"databases: [{url: %q, table: events, columns: {id: id, order_by: seq, topic: =orders, payload: body, sent: {as: flag, column: sent}}}]", d.URL))}
	clitest.Must(t, env, "migrate", "up")
	d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', 'a')")
	clitest.Contains(t, clitest.Fails(t, env, "reconcile", "--consumer", "billing"), "applied=1 in_flight=0 dead=0 missing=0 unknown=1")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, env, "reconcile", "--consumer", "billing", "--watch").Errors, "when a row was sent")
	clitest.Contains(t, clitest.Must(t, env, "reconcile", "--consumer", "billing", "--assume-missing", "--repair"), "missing=1", "done=1")
}

func TestReconcile_ReadsEveryPageOfAnInbox(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	const events = 5100
	shop := clitest.NewFileDB(t).Migrated(t)
	shop.Exec(t, fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
		INSERT INTO outbox (topic, key, payload) SELECT 'orders', i, '{}' FROM n`, events))
	ids := shop.Texts(t, "SELECT event_id FROM outbox ORDER BY id")
	clitest.Must(t, shop.Env(), "relay", "--once", "--broker", "stdout:")
	for kind, create := range reconcileDatabases {
		t.Run(kind, func(t *testing.T) {
			d := create(t).Migrated(t)
			var documents bson.A
			var rows []string
			for i, id := range ids {
				name := "billing"
				if neighbors := []string{"Billing", "billin", "billing2"}; events-i <= len(neighbors) {
					name = neighbors[events-i-1]
				}
				rows = append(rows, fmt.Sprintf("('%s', '%s')", name, id))
				documents = append(documents, bson.M{"_id": bson.D{{Key: "consumer", Value: name}, {Key: "event", Value: id}}, "applied_at": time.Now()})
			}
			if kind == "mongodb" {
				_, err := mongotest.Open(t, d.URL).Collection("inbox").InsertMany(t.Context(), documents)
				testutil.Must(t, err)
			} else {
				d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES "+strings.Join(rows, ", "))
			}
			clitest.Contains(t, clitest.Fails(t, shop.Env(), "reconcile", "--consumer", "billing", "--consumer-database", d.URL, "--grace", "0s"), "applied=5097 in_flight=0 dead=0 missing=3")
		})
	}
}

func TestReconcile_FindsTheConsumerAndExplainsMistakes(t *testing.T) {
	t.Parallel()
	shop, billing, empty := clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t).Migrated(t), clitest.NewFileDB(t)
	empty.CreateFile(t)
	shop.Exec(t, "INSERT INTO outbox (topic, key, payload) VALUES ('orders', 'private', '1'), ('orders', 'private', '2'), ('orders', 'private', '3')")
	clitest.Must(t, shop.Env(), "relay", "--once", "--broker", "stdout:")
	ids := shop.Texts(t, "SELECT event_id FROM outbox_delivered ORDER BY id")
	billing.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '"+ids[0]+"')")
	args := []string{"reconcile", "--consumer", "billing", "--consumer-database", "@" + clitest.PutFile(t, t.TempDir(), "url", billing.URL), "--grace", "0s"}

	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(
		"databases: [{name: shop, url: %q}, {name: books, url: %q}]\nconsumers: [{name: billing, database: books}]", shop.URL, billing.URL))
	clitest.Contains(t, clitest.Must(t, nil, "reconcile", "--config", file, "--only", "shop", "--consumer", "billing", "--grace", "1h"), "applied=1 in_flight=2", "--grace 0s")
	clitest.Contains(t, clitest.Fails(t, shop.Env(), append(args, "--limit", "1")...), ids[1], naming.HashKey("private"), "and 1 more")
	clitest.Contains(t, clitest.Must(t, shop.Env(), append(args, "--type", "other")...), "checked=0")

	for flag, want := range map[string]string{
		"--consumer=":                     "--consumer is missing",
		"--consumer=postgres://db/books":  "is a URL",
		"--consumer-database=":            "is empty",
		"--consumer-database=books":       "the name of a database",
		"--consumer-database=" + shop.URL: "the inbox is empty",
		"--topic=":                        "is empty",
		"--since=":                        "would select everything",
		"--since=2150-01-01":              "in the future",
		"--since=1h --until=2h":           "range of times is empty",
		"--grace=-1s":                     "negative",
		"--limit=-1":                      "negative",
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, shop.Env(), append(args, strings.Fields(flag)...)...).Errors, want)
	}
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, append(shop.Env(), "POSTRIDER_DATABASES__0__RETENTION=0s"), args...).Errors, "no history")
	clitest.Contains(t, clitest.Fails(t, shop.Env(), append(args, "--consumer-database", empty.URL)...), `error: database "consumer": inbox:`, "--inbox-table")
	clitest.Contains(t, clitest.Fails(t, shop.Env(), append(args, "--consumer-database", "postgres://u:"+clitest.Canary+"@"+clitest.ClosedPort(t)+"/books")...), `database "consumer": connect`)

	billing.Exec(t, "ALTER TABLE inbox RENAME TO seen; ALTER TABLE inbox_dead RENAME TO seen_dead")
	args = append(args, "--inbox-table", "seen", "--repair")
	clitest.Must(t, shop.Env(), "prune", "--id", ids[1])
	clitest.Contains(t, clitest.Fails(t, shop.Env(), args...), "done=1", "1 event was not replayed: 1 without a payload")
	clitest.Contains(t, clitest.Fails(t, shop.Env(), append(args, "--json")...), `"missing": 1`, "has its payload any more")
	clitest.Contains(t, clitest.Must(t, shop.Env(), "audit"), `missing at consumer "billing"`)
}
