package operate_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongooutbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/mongodb"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
	"github.com/postrider/postrider/store/sqlite"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

var ann, bob = operate.Actor{Name: "ann", Reason: "ticket 17"}, operate.Actor{Name: "bob"}

// The conformance suite of operate.Backend is the tests that run on backends or on allTables.
// A new database needs a name in backends, and a branch wherever the memory store has one.

// world is a database in which operators and relays have the rights that are granted to
// them, and sessions that are not in UTC.
type world struct {
	operate.Outbox
	sqlops.Database
	t       *testing.T
	memory  *memory.Store   // in place of the SQL database
	mongo   *mongo.Database // likewise
	rows    []int64         // the numbers of the events that were inserted into MongoDB
	owner   *sql.DB
	url     string
	role    string
	mapping *adopted.Mapping // of the table theirs; nil for our own outbox
	history string
	store   storeapi.Store
	sink    sink
}

func ok[T any](v T, err error) func(*world) T {
	return func(w *world) T {
		w.t.Helper()
		w.check(err)
		return v
	}
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) equal(what string, got any, want string) {
	w.t.Helper()
	if fmt.Sprint(got) != want {
		w.t.Fatalf("%s: %v, want %s", what, got, want)
	}
}

func newWorld(t *testing.T, server string) *world {
	w := &world{t: t}
	var admin string
	var grants []string
	switch server {
	case "memory":
		w.memory = memory.New(memory.Config{})
		w.Outbox = operate.New(w.memory.OperatorBackend(), false)
		return w
	case "mongodb":
		w.mongo, w.url = mongotest.Migrated(t)
		w.Outbox = operate.New(w.open().(*mongodb.Store).OperatorBackend(), false)
		return w
	case "postgres":
		pg := testenv.Postgres(t)
		w.Dialect, admin, w.role = outbox.Postgres, pg.Database(t, testenv.Migrated(w.Names)), pg.Role(t, "")
		w.url, grants = testenv.As(t, admin, w.role), postgres.Grants(w.Names, postgres.Roles{Relay: w.role})
	case "sqlite":
		admin = filepath.Join(t.TempDir(), "app.db")
		w.Dialect, w.url = outbox.SQLite, admin
	default:
		my := map[string]func(testing.TB) *testenv.MySQLServer{"mariadb": testenv.MariaDB, "mysql": testenv.MySQL}[server](t)
		w.Dialect, admin, w.role = outbox.MySQL, my.Database(t), my.User(t)
		w.url, grants = my.URL(w.role, admin[strings.LastIndexByte(admin, '/')+1:]), mysql.Grants(w.Names, mysql.Roles{Relay: w.role})
	}
	w.owner, w.DB = w.connect(admin), w.connect(w.url)
	w.Outbox = operate.New(sqlops.New(w.DB, w.Dialect, w.Names), false)
	var script strings.Builder
	if w.Dialect != outbox.Postgres {
		w.check(outbox.Print(&script, outbox.FormatSQL, w.Dialect, w.Names, outbox.MigrationOptions{}))
	}
	w.exec(script.String() + strings.Join(grants, ";"))
	return w
}

func (w *world) connect(url string) (db *sql.DB) {
	switch w.Dialect {
	case outbox.Postgres:
		cfg := ok(pgx.ParseConfig(url))(w)
		cfg.DefaultQueryExecMode, cfg.RuntimeParams["timezone"] = pgx.QueryExecModeExec, "UTC+7"
		db = stdlib.OpenDB(*cfg)
	case outbox.MySQL:
		cfg := ok(mysql.ParseURL(url))(w)
		cfg.MultiStatements, cfg.InterpolateParams, cfg.Params = url != w.url, w.mapping != nil, map[string]string{"time_zone": "'-07:00'"}
		db = ok(sql.Open("mysql", cfg.FormatDSN()))(w)
	default:
		db = ok(sql.Open("sqlite", "file:"+url+"?_txlock=immediate&_pragma=busy_timeout(180000)&_pragma=journal_mode(WAL)&_pragma=synchronous(0)"))(w)
	}
	w.t.Cleanup(func() { db.Close() })
	return db
}

func (w *world) exec(text string) {
	w.t.Helper()
	if w.Dialect == outbox.MySQL {
		text, _ = sqldialect.MySQL.Bind(text, nil)
	}
	ok(w.owner.ExecContext(w.t.Context(), text))(w)
}

func (w *world) spell(pg, my, lite string) string {
	return map[outbox.Dialect]string{outbox.Postgres: pg, outbox.MySQL: my, outbox.SQLite: lite}[w.Dialect]
}

// adopt makes the table theirs the outbox. columns has its id and its mark.
func (w *world) adopt(columns, tail string, m adopted.Mapping) {
	w.exec("CREATE TABLE theirs (topic varchar(50), key varchar(50), type varchar(50), payload text, created " + w.spell(
		"timestamptz DEFAULT clock_timestamp()", "datetime(6) DEFAULT (utc_timestamp(6))", "text DEFAULT (strftime('%Y-%m-%d %H:%M:%f'))") + ", " + columns + ")" + tail)
	if w.role != "" {
		w.exec("GRANT SELECT, UPDATE, DELETE ON theirs TO " + w.role)
	}
	m.ID, m.Topic, m.Key, m.Type, m.Payload, m.CreatedAt = "id", "topic", "key", "type", "payload", "created"
	m.AcceptDisorder = true
	w.mapping, w.store = &m, nil
	w.Outbox = ok(w.open().(*adopted.Store).Operate(false))(w)
	w.Database = w.Backend.(sqlops.Backend).Database
}

func (w *world) serial() string {
	return "id " + w.spell("bigserial PRIMARY KEY", "bigint AUTO_INCREMENT PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT")
}

func (w *world) adoptSerial() {
	w.adopt(w.serial()+", sent "+w.spell("timestamptz", "datetime(6)", "text"), "", adopted.Mapping{Sent: adopted.Sent{Column: "sent"}})
}

func (w *world) newStore() (store storeapi.Store) {
	if w.memory != nil {
		return w.memory.Connect()
	}
	if w.mongo != nil {
		store = ok(mongodb.New(mongodb.Config{URL: w.url, History: mongodb.History(w.history)}))(w)
		w.t.Cleanup(func() { store.Close() })
		return store
	}
	var own adopted.Own
	switch w.Dialect {
	case outbox.Postgres:
		own = ok(postgres.New(postgres.Config{URL: w.url, History: postgres.History(w.history)}))(w)
	case outbox.MySQL:
		own = ok(mysql.New(mysql.Config{URL: w.url, History: mysql.History(w.history)}))(w)
	default:
		own = ok(sqlite.New(sqlite.Config{URL: w.url, History: sqlite.History(w.history), PublishTimeout: time.Minute}))(w)
	}
	if store = own; w.mapping != nil {
		store = ok(adopted.New(adopted.Config{
			Own: own, DB: w.connect(w.url), Dialect: w.Dialect, Database: "shop", Table: "theirs", Mapping: *w.mapping, PublishTimeout: time.Minute,
		}))(w)
	}
	w.t.Cleanup(func() { store.Close() })
	return store
}

// open returns the store by which a test plays the relay, step by step.
func (w *world) open() storeapi.Store {
	if w.store == nil {
		w.store = w.newStore()
		ok(w.store.Open(w.t.Context()))(w)
		if w.mapping != nil { // only a store that has joined records the names of the events that it fetches
			fence := ok(w.store.Join(w.t.Context(), driver.Member{Fence: driver.Fence{Instance: "first"}, Claim: spec.ClaimLanes}))(w)
			w.check(w.store.Leave(w.t.Context(), fence))
		}
	}
	return w.store
}

func on(t *testing.T, servers string, test func(*world)) {
	t.Parallel()
	for name := range strings.FieldsSeq(servers) {
		t.Run(name, func(t *testing.T) {
			// MariaDB is a variation of a test that also has PostgreSQL's own tables.
			second := name == "mariadb" && slices.Contains(strings.Fields(servers), "postgres")
			if second || name == "mysql" || name == "mariadb-adopted" {
				tier.Full(t)
			}
			t.Parallel()
			server, theirs := strings.CutSuffix(name, "-adopted")
			w := newWorld(t, server)
			if theirs {
				w.adoptSerial()
			}
			test(w)
		})
	}
}

const (
	ownTables = "postgres mariadb sqlite"
	backends  = ownTables + " memory mongodb"
	allTables = backends + " postgres-adopted mariadb-adopted sqlite-adopted"
)

// insert writes events as an application does.
func (w *world) insert(events ...outbox.Event) {
	if w.memory != nil {
		for _, e := range events {
			w.memory.Insert(storeapi.Row{
				Key: storeapi.Key{Topic: e.Topic, Key: e.Key}, Type: e.Type, Payload: e.Payload, ContentType: e.ContentType,
				Headers: e.Headers, SchemaVersion: e.SchemaVersion, SubjectVersion: e.SubjectVersion, Available: e.AvailableAt,
			})
		}
		return
	}
	if w.mongo != nil {
		writer := ok(mongooutbox.NewWriter(w.mongo, outbox.Config{}))(w)
		w.check(mongotest.Transact(w.t, w.mongo, func(ctx context.Context) error { return writer.Write(ctx, events...) }))
		for _, doc := range mongotest.Documents(w.t, w.mongo, "outbox", "seq") {
			if row := mongobase.Decode(doc).ID.Int(); !slices.Contains(w.rows, row) {
				w.rows = append(w.rows, row)
			}
		}
		return
	}
	tx := ok(w.owner.BeginTx(w.t.Context(), nil))(w)
	w.check(ok(outbox.NewWriter(w.Dialect, outbox.Config{}))(w).Write(w.t.Context(), tx, events...))
	w.check(tx.Commit())
}

// row returns the number of the nth event, counted from 1, if no relay ran when it was written.
func (w *world) row(n int) int64 {
	if w.mongo != nil {
		return w.rows[n-1]
	}
	return int64(n)
}

// write writes events with these payloads, whose first letter is the key.
func (w *world) write(topic, payloads string) {
	w.t.Helper()
	var values []string
	var events []outbox.Event
	for p := range strings.FieldsSeq(payloads) {
		values = append(values, fmt.Sprintf("('%s', '%s', 't%s', '%s')", topic, p[:1], p[1:], p))
		events = append(events, outbox.Event{Topic: topic, Key: p[:1], Type: "t" + p[1:], Payload: []byte(p)})
	}
	if w.DB == nil {
		w.insert(events...)
		return
	}
	table := "outbox"
	if w.mapping != nil {
		table = "theirs"
	}
	w.exec("INSERT INTO " + table + " (topic, key, type, payload) VALUES " + strings.Join(values, ", "))
}

func (w *world) fetch() []storeapi.Row {
	w.t.Helper()
	return w.fetched().Rows
}

func (w *world) fetched() storeapi.Fetched {
	w.t.Helper()
	return ok(w.open().Fetch(w.t.Context(), storeapi.FetchQuery{Rows: 2000, Bytes: 1 << 30}))(w)
}

func (w *world) settle(s storeapi.Settlement) storeapi.Settled {
	w.t.Helper()
	return ok(w.open().Settle(w.t.Context(), s))(w)
}

// deliver settles what is pending as delivered, and returns it.
func (w *world) deliver() (rows []storeapi.Row) {
	w.t.Helper()
	for more := true; more; {
		var s storeapi.Settlement
		got := w.fetched()
		for _, r := range got.Rows {
			s.Delivered = append(s.Delivered, r.Ref)
		}
		w.check(w.settle(s).History)
		rows, more = append(rows, got.Rows...), got.More && len(got.Rows) > 0
	}
	return rows
}

// bury settles what is pending as dead, and returns it.
func (w *world) bury() []storeapi.Row {
	w.t.Helper()
	var s storeapi.Settlement
	rows := w.fetch()
	for _, r := range slices.Backward(rows) {
		s.Dead = append(s.Dead, storeapi.Death{Ref: r.Ref, Attempts: 3, Class: "permanent", Cause: "too large for " + r.Key.Key})
	}
	w.settle(s)
	return rows
}

func payloads(rows []storeapi.Row) (all []string) {
	for _, r := range rows {
		all = append(all, string(r.Payload))
	}
	return all
}

// list names the selected events as write does, sorted. It reads pages of two.
func (w *world) list(state operate.State, f operate.Filter) (all []string) {
	w.t.Helper()
	for cursor := ""; ; {
		events, next, err := w.Events(w.t.Context(), state, f, cursor, 2)
		w.check(err)
		for _, e := range events {
			all = append(all, e.Key+strings.TrimPrefix(e.Type, "t"))
		}
		if cursor = next; next == "" {
			slices.Sort(all)
			return all
		}
	}
}

var all = operate.Filter{}

func (w *world) start(a operate.Action, f operate.Filter) int64 {
	w.t.Helper()
	return ok(w.Start(w.t.Context(), ok(w.Plan(w.t.Context(), a, f))(w), ann))(w).ID
}

func (w *world) run(id int64) string {
	w.t.Helper()
	return ok(w.Run(w.t.Context(), id, ann, operate.Pace{}))(w).Account()
}

// highRate keeps batches at 500 events, and makes no test wait.
const highRate = 1_000_000

func (w *world) runAtHighRate(id int64) string {
	w.t.Helper()
	return ok(w.Run(w.t.Context(), id, ann, operate.Pace{Rate: highRate}))(w).Account()
}

// do runs an action that has to change exactly n events.
func (w *world) do(a operate.Action, f operate.Filter, n int) {
	w.t.Helper()
	w.equal(string(a), w.run(w.start(a, f)), fmt.Sprintf("total=%[1]d done=%[1]d missed=0 left=0", n))
}

func (w *world) refuses(a operate.Action, f operate.Filter, want string) {
	w.t.Helper()
	_, err := w.Plan(w.t.Context(), a, f)
	if _, refused := errors.AsType[operate.Refusal](err); !refused || errclass.HintOf(err) == "" || !strings.Contains(err.Error(), want) {
		w.t.Errorf("%s of %s: %v, want a refusal with %q and a hint", a, f, err, want)
	}
}
