package admin_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
	"github.com/postrider/postrider/store/sqlite"
)

const (
	// canary is in every payload, key, header value and token.
	canary = "c4nary"
	trace  = "4bf92f3577b34da6a3ce929d0e0e4736"
)

// world is a real outbox with a relay, and its page. The broker refuses events whose type
// begins with "bad" until it is mended, and quotes all that it knows of them.
type world struct {
	t       testing.TB
	url     string
	table   string
	memory  *memory.Store // in place of the SQL database
	owner   *sql.DB
	theirs  *sql.DB // the pool of an adopted table's store
	outbox  admin.Outbox
	relay   *relay.Relay
	broker  *memory.Broker
	mended  atomic.Bool
	sent    adopted.Sent  // how an adopted table marks its rows
	keep    time.Duration // the retention of SQLite's history
	page    *admin.Server
	headers []string // of each request
	log     testutil.Buffer
}

func ok[T any](v T, err error) func(*world) T {
	return func(w *world) T {
		w.t.Helper()
		if err != nil {
			w.t.Fatal(err)
		}
		return v
	}
}

// eachBackend runs a test on each kind of table, and on a store without SQL.
func eachBackend(t *testing.T, test func(*testing.T, *world)) { eachWorld(t, test, "memory") }

// eachWorld runs a test on each kind of table, and on any further kinds.
func eachWorld(t *testing.T, test func(*testing.T, *world), kinds ...string) {
	t.Parallel()
	for _, kind := range append(kinds, "postgres", "mariadb", "sqlite", "postgres-adopted") {
		t.Run(kind, func(t *testing.T) {
			if kind == "postgres-adopted" {
				tier.Full(t)
			}
			t.Parallel()
			test(t, newWorld(t, kind))
		})
	}
}

func newWorld(t testing.TB, kind string) *world {
	w := &world{t: t, table: "outbox", sent: adopted.Sent{Column: "sent"}}
	switch kind {
	case "memory":
		w.memory = memory.New(memory.Config{})
	case "sqlite":
		w.outbox.Dialect, w.url = outbox.SQLite, filepath.Join(t.TempDir(), "app.db")
	case "mariadb":
		w.outbox.Dialect, w.url = outbox.MySQL, testenv.MariaDB(t).Database(t)
	default:
		w.outbox.Dialect, w.url = outbox.Postgres, testenv.Postgres(t).Database(t)
	}
	if w.memory == nil {
		w.owner, w.outbox.DB = w.connect(), w.connect()
		var script strings.Builder
		ok(0, outbox.Print(&script, outbox.FormatSQL, w.outbox.Dialect, outbox.Names{}, outbox.MigrationOptions{}))(w)
		w.exec(script.String())
	}
	if kind == "postgres-adopted" {
		w.table = "theirs"
		w.exec(`CREATE TABLE theirs (id bigserial PRIMARY KEY, topic text, key text, type text, payload text, headers jsonb,
			created timestamptz DEFAULT clock_timestamp(), sent timestamptz)`)
	}
	w.broker = memory.NewBroker(memory.ServerConfig{Dedup: time.Hour, Verdict: func(e relay.Event) error {
		if strings.HasPrefix(e.Type, "bad") && !w.mended.Load() {
			return relay.Permanent(fmt.Errorf("%s is too large: %s %s %s", e.Type, e.Key, e.Payload, e.Headers["secret"]))
		}
		return nil
	}})
	w.newRelay()
	return w
}

// connect opens a pool as an application would.
func (w *world) connect() *sql.DB {
	driver, source := "pgx", w.url
	switch w.outbox.Dialect {
	case outbox.MySQL:
		cfg := ok(mysql.ParseURL(w.url))(w)
		cfg.MultiStatements = true
		driver, source = "mysql", cfg.FormatDSN()
	case outbox.SQLite:
		driver, source = "sqlite", "file:"+w.url+"?_txlock=immediate&_pragma=busy_timeout(180000)&_pragma=journal_mode(WAL)&_pragma=synchronous(0)"
	}
	db := ok(sql.Open(driver, source))(w)
	w.t.Cleanup(func() { db.Close() })
	return db
}

func (w *world) newRelay() {
	var own adopted.Own
	switch w.outbox.Dialect {
	case outbox.Postgres:
		own = ok(postgres.New(postgres.Config{URL: w.url}))(w)
	case outbox.MySQL:
		own = ok(mysql.New(mysql.Config{URL: w.url}))(w)
	case outbox.SQLite:
		own = ok(sqlite.New(sqlite.Config{URL: w.url, GoneAfter: time.Hour, Retention: w.keep}))(w)
	}
	store := own
	if w.memory != nil {
		store = w.memory.Connect()
	}
	if w.table == "theirs" {
		w.theirs = w.connect()
		store = ok(adopted.New(adopted.Config{Own: own, DB: w.theirs, Dialect: w.outbox.Dialect, Database: "shop", Table: w.table, Mapping: adopted.Mapping{
			ID: "id", Topic: "topic", Key: "key", Type: "type", Payload: "payload", Headers: "headers", CreatedAt: "created", Sent: w.sent,
		}}))(w)
	}
	w.t.Cleanup(func() { store.Close() })
	w.outbox.Database = relay.Database{Name: "shop", Store: store, SweepInterval: 500 * time.Millisecond}
	w.relay = ok(relay.New(relay.Config{
		Databases: []relay.Database{w.outbox.Database}, Brokers: map[string]relay.Broker{"default": w.broker}, Routes: []relay.Route{{}},
		Host: "relay-1", Active: 1, Lease: 10 * time.Minute, PublishTimeout: time.Minute,
	}))(w)
}

// background runs something until stop is called or the test ends.
func (w *world) background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

func (w *world) runRelay() {
	r := w.relay
	w.background(func(ctx context.Context) {
		if err := r.Run(ctx); err != nil {
			w.t.Error(err)
		}
	})
}

// serve makes a new page, as another process would have it.
func (w *world) serve(cfg admin.Config) (stop func()) {
	cfg.Outboxes, cfg.Logger, cfg.StallAfter = []admin.Outbox{w.outbox}, slog.New(slog.NewTextHandler(&w.log, nil)), time.Hour
	w.page = admin.Handler(w.relay, cfg)
	return w.background(w.page.Run)
}

func (w *world) exec(text string) {
	w.t.Helper()
	if w.outbox.Dialect == outbox.MySQL {
		text, _ = sqldialect.MySQL.Bind(text, nil)
	}
	ok(w.owner.ExecContext(w.t.Context(), text))(w)
}

// write writes an event of each type.
func (w *world) write(topic, key string, types ...string) {
	w.t.Helper()
	if w.memory != nil {
		headers := map[string]string{"secret": canary + "-header", "traceparent": "00-" + trace + "-00f067aa0ba902b7-01"}
		for _, typ := range types {
			w.memory.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: key}, Type: typ, Payload: []byte("<b>" + canary + "-payload</b>"), Headers: headers})
		}
		return
	}
	var values []string
	for _, typ := range types {
		values = append(values, fmt.Sprintf(`('%s', '%s', '%s', '<b>%s-payload</b>', '{"secret":"%[4]s-header","traceparent":"00-%s-00f067aa0ba902b7-01"}')`,
			topic, key, typ, canary, trace))
	}
	w.exec("INSERT INTO " + w.table + " (topic, key, type, payload, headers) VALUES " + strings.Join(values, ", "))
}

// trouble makes row 1 delivered, 2 blocked, 3 held behind it, and 4 and 5 dead.
func (w *world) trouble() {
	w.write("orders", canary+"-order", "placed", "bad", "paid")
	w.write("mails", "", "bad", "bad")
	w.runRelay()
	w.await("status", "databases.0.pending_events databases.0.held_events databases.0.dead_events databases.0.blocked_keys", "2 2 2 1")
}

// send makes a request as the page does, from this machine. A route is "METHOD PATH".
func send(h http.Handler, route, body string, headers ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(route, " ")
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:50000"
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		switch name, value := headers[i], headers[i+1]; name {
		case "Host":
			r.Host = value
		case "Peer":
			r.RemoteAddr = value
		default:
			r.Header.Set(name, value)
		}
	}
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, r)
	return answer
}

// reply is an answer of the API.
type reply struct {
	*httptest.ResponseRecorder
	t testing.TB
}

func (w *world) get(path string) reply        { return w.call("GET /api/"+path, "") }
func (w *world) post(path, body string) reply { return w.call("POST /api/"+path, body) }

func (w *world) call(route, body string) reply {
	route, query, _ := strings.Cut(route, "?")
	return reply{send(w.page, route+"?database=shop&"+query, body, w.headers...), w.t}
}

// at returns the values at paths such as "events.0.id" and "events.*.id".
func (r reply) at(paths string) string {
	var root any
	_ = json.Unmarshal(r.Body.Bytes(), &root)
	var found []string
	var walk func(any, []string)
	walk = func(value any, path []string) {
		if len(path) == 0 {
			found = append(found, fmt.Sprint(value))
		} else if members, ok := value.(map[string]any); ok {
			walk(members[path[0]], path[1:])
		} else if items, ok := value.([]any); ok {
			for i, item := range items {
				if path[0] == "*" || path[0] == strconv.Itoa(i) {
					walk(item, path[1:])
				}
			}
		}
	}
	for path := range strings.FieldsSeq(paths) {
		walk(root, strings.Split(path, "."))
	}
	return strings.Join(found, " ")
}

func (r reply) has(paths, want string) reply {
	r.t.Helper()
	if got := r.at(paths); r.Code != http.StatusOK || got != want {
		r.t.Fatalf("%s: %q, want %q, in %d %s", paths, got, want, r.Code, r.Body)
	}
	return r
}

func (r reply) fails(code int) {
	r.t.Helper()
	if r.Code != code || r.at("hint") == "" {
		r.t.Fatalf("%d %s, want %d with a hint", r.Code, r.Body, code)
	}
}

func (w *world) await(path, paths, want string) reply {
	w.t.Helper()
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if r := w.get(path); r.Code == http.StatusOK && r.at(paths) == want || time.Now().After(end) {
			return r.has(paths, want)
		}
	}
}

// confirmed is the body that confirms a preview.
func confirmed(preview reply, rate int) string {
	return fmt.Sprintf(`{"by":"ann","reason":"ticket 17","digest":%q,"rate":%d}`, preview.at("digest"), rate)
}

// act previews, confirms, and waits until n events were changed.
func (w *world) act(query, n string) {
	w.t.Helper()
	preview := w.post("preview?"+query, "{}").has("plan.total", n)
	id := w.post("start?"+query, confirmed(preview, 0)).has("total", n).at("id")
	w.await("operation?operation="+id, "state done", "finished "+n)
}
