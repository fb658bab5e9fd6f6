//go:build linux

package chaos

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/test/testenv"
)

// plan says what a stage is made of.
type plan struct {
	// version is PostgreSQL's. Default testenv.DefaultPostgres.
	version int
	// relays is the number of relay processes. Default 4.
	relays int
	// writers is the number of writers in a round of one fault. Default 6.
	writers int
	// transaction is when a writer to PostgreSQL gives up a transaction. Default 10s.
	transaction time.Duration
	// rest is a writer's pause before each transaction. Default: none.
	rest time.Duration
	// slowWriters demands only progress of the writers, not a number of commits in time.
	slowWriters bool
	// lease and publish are their lease and publish_timeout. Default 2s and 1s.
	lease, publish time.Duration
	// drain is their drain_timeout. Default 5s.
	drain time.Duration
	// defaults leaves the relays' settings as the product has them, in place of the three above.
	defaults bool
	// pooled lets every second relay reach the database through PgBouncer, with
	// a direct_url for LISTEN.
	pooled bool
	// standby adds an asynchronous standby.
	standby bool
	// retention is how long delivered events are kept. Default 24h.
	retention time.Duration
	// batch is the number of events of one fetch. Default: the product's.
	batch int
	// ownProxies puts a proxy of its own between each relay and the database.
	ownProxies bool
	// maria puts the outbox into MariaDB; there is neither pooler nor standby.
	maria bool
	// mongoMembers puts the outbox into a replica set of MongoDB with one or three members.
	mongoMembers int
	// sharded makes that replica set one of two shards, over which the accounts are spread.
	sharded bool
	// table is an adopted table that takes the outbox's place. Default: none.
	table *teamTable
	// sqlite puts the adopted table into a SQLite file; there is no server to break.
	sqlite bool
	// tail makes the relays tail the log: one is active, the others stand by.
	tail bool
	// proxiedStream puts a proxy before the relays' direct connections alone.
	proxiedStream bool
	// settings are added to PostgreSQL's.
	settings map[string]string
	// changes lets an administrator change the database under the relays.
	changes bool
	// branches sends each event to the stream and to a webhook.
	branches bool
	// lead, if set, is how many events the writers may commit beyond what a step waits for.
	// Without it, the backlog grows from step to step wherever they are faster than the relays.
	lead int
	// seed draws faults and transactions. Default: a random one.
	seed uint64
}

func (p plan) withDefaults() plan {
	p.version = cmp.Or(p.version, testenv.DefaultPostgres())
	p.relays = cmp.Or(p.relays, 4)
	p.writers = cmp.Or(p.writers, 6)
	if p.defaults {
		p.lease, p.publish, p.drain = 10*time.Second, 5*time.Second, 20*time.Second
	}
	p.lease = cmp.Or(p.lease, 2*time.Second)
	p.publish = cmp.Or(p.publish, time.Second)
	p.drain = cmp.Or(p.drain, 5*time.Second)
	p.retention = cmp.Or(p.retention, 24*time.Hour)
	p.seed = cmp.Or(p.seed, seedFromEnvironment())
	return p
}

// stage is a running installation.
type stage struct {
	*testing.T
	plan plan
	rng  *rand.Rand
	dir  string

	pg       *testenv.PG // the primary
	maria    *mariadb    // in its place
	mongo    *mongodb    // in its place
	file     string      // of SQLite, in its place
	team     *sql.DB     // the administrator's pool, where a table is adopted
	standby  *testenv.PG // nil once it was promoted
	old      *testenv.PG // the primary before the promotion
	link     *testenv.FaultProxy
	bouncer  *testenv.Bouncer
	died     int // how often the pooler died by itself
	nats     *testenv.NATSServer
	toNATS   *testenv.FaultProxy
	hook     *receiver // nil without branches
	toPG     []*testenv.FaultProxy
	toStream *testenv.FaultProxy
	database string // its name
	writer   string // role that may insert events
	relayer  string // role of the relays
	primary  atomic.Pointer[testenv.PG]
	asker    *pgx.Conn // kept, since a login costs far more than a question

	relays []*process
	taken  map[*process]bool // relays that a fault holds
	ledger ledger
	gaps   gaps
	broken bool // something was broken: duplicates may be there

	administrator *administrator
	followed      []message // see follow

	began    time.Time
	mu       sync.Mutex
	schedule []string
}

const streamName = "EVENTS"

var topics = []string{"orders", "payments"}

// newStage starts servers, makes the tables with the program's own commands, and
// writes the relays' configurations. No relay runs yet.
func newStage(t *testing.T, p plan) *stage {
	t.Helper()
	p = p.withDefaults()
	s := &stage{T: t, plan: p, rng: rand.New(rand.NewPCG(p.seed, 1)), dir: t.TempDir(), began: time.Now(), taken: map[*process]bool{}}
	s.administrator = &administrator{s: s, purged: map[string]fact{}}
	t.Cleanup(s.report)
	s.nats = testenv.StartNATS(t, testenv.NATSConfig{})
	s.toNATS = testenv.Proxy(t, s.nats.Addr())
	s.makeStream()
	if p.branches {
		s.hook = newReceiver(t)
	}
	switch {
	case p.maria:
		s.maria = newMariaDB(s)
	case p.mongoMembers > 0:
		s.mongo = newMongoDB(s)
	case p.sqlite:
		s.makeSQLite()
	default:
		s.pg = testenv.StartPostgres(t, testenv.PGConfig{Version: p.version, Settings: p.settings})
		s.primary.Store(s.pg)
		s.makeTables()
	}
	if p.standby {
		s.makeStandby()
	}
	if p.pooled {
		s.bouncer = testenv.PgBouncer(t, s.pg, testenv.PgBouncerConfig{})
	}
	if p.proxiedStream {
		s.toStream = testenv.Proxy(t, s.pg.Addr())
	}
	for i := range p.relays {
		s.addRelay(i)
	}
	if p.table != nil {
		s.makeTeamTable()
	}
	return s
}

// makeStream makes a stream that forgets dedup ids at once: a duplicate must be
// seen here, and not be swallowed by the broker.
func (s *stage) makeStream() {
	s.Helper()
	s.withStream(func(ctx context.Context, js jetstream.JetStream) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName, Subjects: topics, Duplicates: 100 * time.Millisecond})
		return err
	})
}

// withStream runs do with a connection past the proxy.
func (s *stage) withStream(do func(context.Context, jetstream.JetStream) error) {
	s.Helper()
	nc, err := nats.Connect(s.nats.URL(), nats.Timeout(10*time.Second))
	if err != nil {
		s.Fatalf("connect to the broker: %v", err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		s.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	if err := do(ctx, js); err != nil {
		s.Fatalf("stream: %v", err)
	}
}

// makeTables makes the outbox and the application's tables, with roles that may
// do what the documentation says and no more.
func (s *stage) makeTables() {
	s.Helper()
	url := s.pg.Database(s.T)
	s.database = url[strings.LastIndexByte(url, '/')+1:]
	s.database, _, _ = strings.Cut(s.database, "?")
	s.writer, s.relayer = s.pg.Role(s.T, "LOGIN"), s.pg.Role(s.T, "LOGIN")
	tail := fmt.Sprint("--tail=", s.plan.tail)
	postrider(s.T, "migrate", "up", tail, "--database", url)
	s.pg.Exec(s.T, url, postrider(s.T, "grants", tail, "--writer", s.writer, "--relay", s.relayer))
	s.pg.Exec(s.T, url, `CREATE TABLE account (name text PRIMARY KEY, version bigint NOT NULL);
		CREATE TABLE truth (event_id uuid PRIMARY KEY, topic text NOT NULL, key text NOT NULL, version bigint NOT NULL, due timestamptz);
		INSERT INTO account SELECT 'account-' || n, 0 FROM generate_series(1, `+fmt.Sprint(accounts)+`) n;
		GRANT SELECT, UPDATE ON account TO `+s.writer+`;
		GRANT INSERT ON truth TO `+s.writer)
}

// makeStandby starts a standby whose link to the primary can be cut, so that a
// promotion has something to lose.
func (s *stage) makeStandby() {
	s.Helper()
	s.link = testenv.Proxy(s.T, s.pg.Addr())
	s.standby = s.pg.Standby(s.T)
	host, port, _ := strings.Cut(s.link.Addr(), ":")
	admin := s.pg.URL("", "postgres")
	s.standby.Exec(s.T, s.standby.Admin(), fmt.Sprintf(`ALTER SYSTEM SET primary_conninfo = 'host=%s port=%s user=%s password=%s sslmode=disable application_name=linked'`,
		host, port, userOf(admin), testenv.Password))
	s.standby.Exec(s.T, s.standby.Admin(), `SELECT pg_reload_conf()`)
	s.until("the standby streams over the link", func() bool {
		return len(s.pg.Query(s.T, s.pg.Admin(), `SELECT 1 FROM pg_stat_replication WHERE application_name = 'linked' AND state = 'streaming'`)) == 1
	})
}

// addRelay writes the configuration of relay i.
func (s *stage) addRelay(i int) {
	s.Helper()
	name := fmt.Sprintf("relay-%d", i)
	var direct string
	switch {
	case s.maria != nil:
		direct = s.maria.URL(s.relayer, s.database)
	case s.mongo != nil:
		direct = s.mongo.url
	case s.plan.sqlite:
		direct = "sqlite:" + s.file
	default:
		direct = s.pg.URL(s.relayer, s.database)
	}
	database := fmt.Sprintf("url: %q", direct)
	switch {
	case s.plan.proxiedStream:
		database += fmt.Sprintf(", direct_url: %q", s.toStream.URL(s.T, direct))
	case s.plan.ownProxies && i%2 == 0:
		proxy := testenv.Proxy(s.T, s.pg.Addr())
		s.toPG = append(s.toPG, proxy)
		database = fmt.Sprintf("url: %q", proxy.URL(s.T, direct))
	case s.plan.standby && i%2 == 0:
		database = fmt.Sprintf("url_file: %q", s.urlFile(s.pg))
	case s.plan.standby:
		u := strings.Replace(direct, s.pg.Addr(), s.pg.Addr()+","+s.standby.Addr(), 1)
		database = fmt.Sprintf("url: %q", u+"&target_session_attrs=read-write")
	case s.plan.pooled && i%2 == 1:
		database = fmt.Sprintf("url: %q, direct_url: %q", s.bouncer.URL(direct), direct)
	}
	if s.plan.changes {
		database = s.administrator.moveURLsToFiles(database)
	}
	if s.plan.table != nil {
		database += ", " + s.plan.table.config()
	}
	if s.plan.batch > 0 {
		database += fmt.Sprintf(", batch: %d", s.plan.batch)
	}
	if s.plan.defaults {
		s.relays = append(s.relays, newProcess(s.T, s.dir, name, fmt.Sprintf(`
databases: [{name: app, %s}]
brokers: [{name: default, url: %q}]
routes: [{headers: {relay: %s}}]
admin: {listen: "off"}
`, database, s.toNATS.URL(s.T, s.nats.URL()), name)))
		return
	}
	listen, moreBrokers, branches := "off", "", ""
	if s.plan.branches {
		moreBrokers = fmt.Sprintf(", {name: hook, url: %q, options: {allow_private: 127.0.0.0/8}}", s.hook.url())
		branches = ", branches: [{name: stream}, {name: hook, broker: hook}]"
	}
	if s.plan.tail {
		database, listen = database+", read: tail", "127.0.0.1:0"
	}
	s.relays = append(s.relays, newProcess(s.T, s.dir, name, fmt.Sprintf(`
databases: [{name: app, %s, retention: %v, sweep_interval: 1s}]
brokers: [{name: default, url: %q, options: {name: %s, ping_interval: %v}}%s]
routes: [{headers: {relay: %s}%s}]
relay: {lease: %v, publish_timeout: %v, drain_timeout: %v, active: 256}
admin: {listen: %q}
log: {level: debug, keys: plain}
`, database, s.plan.retention, s.toNATS.URL(s.T, s.nats.URL()), name, s.plan.publish, moreBrokers, name, branches, s.plan.lease, s.plan.publish, s.plan.drain, listen)))
}

// urlFile writes the file that some relays read the database's address from.
func (s *stage) urlFile(pg *testenv.PG) string {
	s.Helper()
	file := filepath.Join(s.dir, "url")
	if err := os.WriteFile(file, []byte(pg.URL(s.relayer, s.database)), 0o600); err != nil {
		s.Fatal(err)
	}
	return file
}

// admin is the superuser's URL of the outbox's database.
func (s *stage) admin() string { return s.pg.URL("", s.database) }

// ask runs a query whose answer is one number, on a server that has to answer.
func (s *stage) ask(sql string) int {
	s.Helper()
	n := -1
	s.until("the database answers "+sql, func() bool {
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		if s.maria != nil {
			return s.maria.db.QueryRowContext(ctx, sql).Scan(&n) == nil
		}
		if s.plan.sqlite {
			return s.team.QueryRowContext(ctx, sql).Scan(&n) == nil
		}
		if s.asker == nil {
			conn, err := pgx.Connect(ctx, s.admin())
			if err != nil {
				return false
			}
			s.Cleanup(func() { _ = conn.Close(context.Background()) })
			s.asker = conn
		}
		err := s.asker.QueryRow(ctx, sql).Scan(&n)
		if err != nil {
			_ = s.asker.Close(ctx)
			s.asker = nil
		}
		return err == nil
	})
	return n
}

// until polls for what has to come.
func (s *stage) until(what string, is func() bool) {
	s.Helper()
	for deadline := time.Now().Add(patience); !is(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("never: %s", what)
		}
		s.supervise()
	}
}

// supervise starts a pooler again that died by itself, as its supervisor would:
// PgBouncer 1.18 does so of a cancel request whose sender was killed ("bad client
// state").
func (s *stage) supervise() {
	if s.bouncer == nil {
		return
	}
	b, err := os.ReadFile(s.bouncer.LogFile())
	if err != nil {
		s.Fatal(err)
	}
	if died := strings.Count(string(b), "FATAL @src/"); died > s.died {
		s.died = died
		s.note("the pooler died by itself and is started again")
		s.bouncer.Restart()
	}
}

// note adds a line to the schedule that a failure prints.
func (s *stage) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.schedule = append(s.schedule, fmt.Sprintf("%8.3fs  ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

// reportedLines is how much of each relay's log a failure prints. The cause of a
// failure often lies a minute before the check that finds it.
const reportedLines = 600

// report prints what is needed to understand a failure.
func (s *stage) report() {
	if !s.Failed() && !testing.Verbose() {
		return
	}
	s.mu.Lock()
	if s.maria != nil {
		s.Log("on MariaDB")
	}
	if s.mongo != nil {
		s.Log("on MongoDB " + testenv.MongoDBVersion())
	}
	s.Logf("seed %d, PostgreSQL %d, began %s\n%s", s.plan.seed, s.plan.version, s.began.UTC().Format(time.RFC3339Nano), strings.Join(s.schedule, "\n"))
	s.mu.Unlock()
	if !s.Failed() {
		return
	}
	for _, r := range s.relays {
		s.Log(r.tail(reportedLines))
	}
}
